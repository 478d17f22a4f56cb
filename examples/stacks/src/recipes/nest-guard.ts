// NestJS with a guard that looks up API keys. Run it with TOKEN_STORE=postgres.
// It needs this table: create table api_keys (hash text primary key, user_id text not null)
import 'reflect-metadata'
import { createHash } from 'node:crypto'
import type { CanActivate, ExecutionContext } from '@nestjs/common'
import { Body, Controller, Get, Module, Param, ParseIntPipe, Post, Req, UnauthorizedException, UseGuards } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { readYourWrites } from 'tidemark/express'
import { addPhoto, db, findPhoto, listen } from '../common.js'

async function ownerOf(authorization = ''): Promise<string | undefined> {
  const key = authorization.replace(/^Bearer /, '')
  const hash = createHash('sha256').update(key).digest('hex')
  const { rows } = await db.background.pool.query('select user_id from api_keys where hash = $1', [hash])
  return rows[0]?.user_id
}

class ApiKeyGuard implements CanActivate {
  async canActivate(context: ExecutionContext) {
    const request = context.switchToHttp().getRequest()
    request.user = await ownerOf(request.headers.authorization)
    if (request.user === undefined) throw new UnauthorizedException()
    await db.currentSession?.identify(request.user)
    return true
  }
}

@Controller('photos')
@UseGuards(ApiKeyGuard)
class PhotosController {
  @Post()
  add(@Req() request: { user: string }, @Body('caption') caption: string) {
    return addPhoto(request.user, caption)
  }

  @Get(':id')
  async find(@Param('id', ParseIntPipe) id: number) {
    return (await findPhoto(id)) ?? {}
  }
}

@Module({ controllers: [PhotosController] })
class PhotosModule {}

const app = await NestFactory.create(PhotosModule, { logger: ['error', 'warn'] })
app.use(readYourWrites(db))
await app.init()

listen(app.getHttpServer())
