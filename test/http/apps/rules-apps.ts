/** The route of `rules-handler.ts` behind each adapter, as a listener for Node's server. */
import { Readable } from 'node:stream'
import { getRequestListener } from '@hono/node-server'
import express from 'express'
import Fastify from 'fastify'
import { Hono } from 'hono'
import Koa from 'koa'
import { tokenExchange } from '../../../src/http/exchange.ts'
import * as onExpress from '../../../src/http/express.ts'
import * as onFastify from '../../../src/http/fastify.ts'
import * as onHono from '../../../src/http/hono.ts'
import * as onKoa from '../../../src/http/koa.ts'
import * as onNode from '../../../src/http/node.ts'
import { USER } from './app.ts'
import { answer } from './rules-handler.ts'

const user = request => request.headers[USER]
const forNode = body => (typeof body === 'string' ? body : Readable.fromWeb(body))

export const nodeHandler = db => async (req, res) => {
  const { type, body } = await answer(db, req.url)
  res.writeHead(200, { 'content-type': type })
  if (typeof body === 'string') res.end(body)
  else Readable.fromWeb(body).pipe(res)
}

export async function fetchHandler(db, url) {
  const { type, body } = await answer(db, url)
  return new Response(body, { headers: { 'content-type': type } })
}

export const RULES_APPS = {
  Express: db => express().use(onExpress.readYourWrites(db, { user }), nodeHandler(db)),
  'node:http': db => onNode.readYourWrites(db, { user })(nodeHandler(db)),
  async Fastify(db) {
    const app = Fastify().register(onFastify.readYourWrites(db, { user }))
    app.all('/', async (request, reply) => {
      const { type, body } = await answer(db, request.url)
      return reply.type(type).send(forNode(body))
    })
    await app.ready()
    return app.routing
  },
  Koa: db =>
    new Koa()
      .use(onKoa.readYourWrites(db, { user }))
      .use(async ctx => {
        const { type, body } = await answer(db, ctx.url)
        ctx.type = type
        ctx.body = forNode(body)
      })
      .callback(),
  Hono(db) {
    const app = new Hono().use(onHono.readYourWrites(db, { user: c => c.req.header(USER) }))
    return getRequestListener(app.all('/', c => fetchHandler(db, c.req.url)).fetch, { overrideGlobalObjects: false })
  },
  Fetch(db) {
    const open = tokenExchange(db)
    const serve = ({ headers, method, url }) =>
      open(headers, { method, user: headers.get(USER) }).handle(() => fetchHandler(db, url))
    return getRequestListener(serve, { overrideGlobalObjects: false })
  },
}
