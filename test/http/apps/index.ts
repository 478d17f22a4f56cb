import type { StartApp } from './app.ts'
import { startExpress } from './express.ts'
import { startFastify } from './fastify.ts'
import { startHono } from './hono.ts'
import { startKoa } from './koa.ts'
import { startNode } from './node.ts'

export const APPS: readonly (readonly [string, StartApp])[] = [
  ['express', startExpress],
  ['fastify', startFastify],
  ['hono', startHono],
  ['koa', startKoa],
  ['node:http', startNode],
]
