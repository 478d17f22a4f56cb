// NestJS with a controller and a WebSocket gateway. The gateway runs on Socket.IO, or with SOCKETS=ws on ws.
import 'reflect-metadata'
import type { IncomingMessage } from 'node:http'
import { Body, Controller, Get, Module, NotFoundException, Param, ParseIntPipe, Post, Req } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { WsAdapter } from '@nestjs/platform-ws'
import { ConnectedSocket, MessageBody, SubscribeMessage, WebSocketGateway } from '@nestjs/websockets'
import { readYourWrites } from 'tidemark/express' // sessions
import { readYourWrites as onSockets, type SocketServer } from 'tidemark/websocket' // sessions
import { addPhoto, db, findPhoto, listen, user } from './common.js'

@Controller('photos')
class PhotosController {
  @Post()
  add(@Req() request: IncomingMessage, @Body('caption') caption: string) {
    return addPhoto(user(request), caption)
  }

  @Get(':id')
  async find(@Param('id', ParseIntPipe) id: number) {
    const photo = await findPhoto(id)
    if (photo === null) throw new NotFoundException()
    return photo
  }
}

/** The handshake, which Socket.IO keeps on its socket. */
interface Client {
  request: IncomingMessage
}

@WebSocketGateway()
class PhotosGateway {
  afterInit = (server: SocketServer) => onSockets(db, server, { user }) // sessions

  /** Only ws passes the handshake here. */
  handleConnection(client: Client, request?: IncomingMessage) {
    if (request !== undefined) client.request = request
  }

  @SubscribeMessage('add')
  add(@ConnectedSocket() client: Client, @MessageBody() caption: string) {
    return addPhoto(user(client.request), caption)
  }

  @SubscribeMessage('find')
  async find(@MessageBody() id: number) {
    // Nest sends no answer for null.
    return (await findPhoto(id)) ?? {}
  }
}

@Module({ controllers: [PhotosController], providers: [PhotosGateway] })
class PhotosModule {}

const app = await NestFactory.create(PhotosModule, { logger: ['error', 'warn'] })
if (process.env.SOCKETS === 'ws') app.useWebSocketAdapter(new WsAdapter(app))
app.use(readYourWrites(db, { user })) // sessions
await app.init()

listen(app.getHttpServer())
