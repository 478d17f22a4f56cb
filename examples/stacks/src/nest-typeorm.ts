// NestJS with TypeOrmModule. Entities and repositories need no change.
import 'reflect-metadata'
import type { IncomingMessage } from 'node:http'
import { Body, Controller, Get, Module, NotFoundException, Param, ParseIntPipe, Post, Req } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { InjectRepository, TypeOrmModule } from '@nestjs/typeorm'
import { readYourWrites } from 'tidemark/express' // sessions
import { type AttachedDatabase, attach } from 'tidemark/typeorm'
import { Column, DataSource, Entity, PrimaryGeneratedColumn, type Repository } from 'typeorm'
import { listen, options, user } from './setup.js'

@Entity('photos')
class Photo {
  @PrimaryGeneratedColumn() id!: number
  @Column('text') author!: string
  @Column('text') caption!: string
}

@Controller('photos')
class PhotosController {
  @InjectRepository(Photo) private readonly photos!: Repository<Photo>

  @Post()
  add(@Req() request: IncomingMessage, @Body('caption') caption: string) {
    return this.photos.save({ author: user(request), caption })
  }

  @Get(':id')
  async find(@Param('id', ParseIntPipe) id: number) {
    const photo = await this.photos.findOneBy({ id })
    if (photo === null) throw new NotFoundException()
    return photo
  }
}

let db!: AttachedDatabase
const orm = TypeOrmModule.forRootAsync({
  useFactory: () => ({ type: 'postgres', url: process.env.PRIMARY_URL, autoLoadEntities: true }),
  async dataSourceFactory(config) {
    const dataSource = new DataSource(config!)
    db = await attach(dataSource, options)
    return dataSource.initialize()
  },
})

@Module({
  imports: [orm, TypeOrmModule.forFeature([Photo])],
  controllers: [PhotosController],
})
class AppModule {}

const app = await NestFactory.create(AppModule, { logger: ['error', 'warn'] })
app.use(readYourWrites(db, { user })) // sessions
await app.init()

listen(app.getHttpServer())
