// NestJS with the usual PrismaService, a subclass of PrismaClient. Everybody who injects it gets the extended client.
import 'reflect-metadata'
import type { IncomingMessage } from 'node:http'
import { Body, Controller, Get, Inject, Injectable, Module, Param, ParseIntPipe, Post, Req } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { PrismaPg } from '@prisma/adapter-pg'
import { readYourWrites } from 'tidemark/express' // sessions
import { readYourWrites as inPrisma } from 'tidemark/prisma' // sessions
import { db, listen, user } from './common.js'
import { PrismaClient } from './generated/client.js'

@Injectable()
class PrismaService extends PrismaClient {
  constructor() {
    super({ adapter: new PrismaPg(db.pool) })
    // biome-ignore lint/correctness/noConstructorReturn: $extends() returns a new client, and leaves this one unchanged
    return this.$extends(inPrisma(db)) as unknown as this // sessions
  }

  async onModuleInit() {
    await this.$connect()
  }

  findPhoto(id: number) {
    return this.photo.findUnique({ where: { id } })
  }
}

@Controller('photos')
class PhotosController {
  constructor(@Inject(PrismaService) private readonly prisma: PrismaService) {}

  @Post()
  add(@Req() request: IncomingMessage, @Body('caption') caption: string) {
    return this.prisma.photo.create({ data: { author: user(request), caption } })
  }

  @Get(':id')
  async find(@Param('id', ParseIntPipe) id: number) {
    return (await this.prisma.findPhoto(id)) ?? {}
  }
}

@Module({ controllers: [PhotosController], providers: [PrismaService] })
class AppModule {}

const app = await NestFactory.create(AppModule, { logger: ['error', 'warn'] })
app.use(readYourWrites(db, { user })) // sessions
await app.init()

listen(app.getHttpServer())
