// NestJS on Fastify. The decorators are called as functions, so that this file needs no compiler.
import 'reflect-metadata'
import { Controller, Get, Module, Post } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { FastifyAdapter } from '@nestjs/platform-fastify'
import { readYourWrites } from 'tidemark/fastify'
import { tidemark } from 'tidemark/postgres'

const db = await tidemark(JSON.parse(process.env.DATABASE))

class Notes {
  async add() {
    await db.pool.query("insert into notes values ('nest')")
    return {}
  }

  async list() {
    return (await db.pool.query('select body from notes')).rows.map(row => row.body)
  }
}
Post()(Notes.prototype, 'add', Object.getOwnPropertyDescriptor(Notes.prototype, 'add'))
Get()(Notes.prototype, 'list', Object.getOwnPropertyDescriptor(Notes.prototype, 'list'))
Controller('notes')(Notes)

class App {}
Module({ controllers: [Notes] })(App)

const app = await NestFactory.create(App, new FastifyAdapter(), { logger: ['error', 'warn'] })
await app.register(readYourWrites(db))
await app.listen(process.env.PORT, process.env.HOST)
