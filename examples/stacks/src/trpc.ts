// tRPC, for a client with httpBatchStreamLink. The response's headers leave before the mutation has written.
import { createServer } from 'node:http'
import { initTRPC } from '@trpc/server'
import { createHTTPHandler } from '@trpc/server/adapters/standalone'
import { readYourWrites } from 'tidemark/node' // sessions
import { addPhoto, db, findPhoto, listen, user } from './common.js'

const t = initTRPC.context<{ user: string }>().create()

const router = t.router({
  addPhoto: t.procedure.input(value => String(value)).mutation(({ ctx, input }) => addPhoto(ctx.user, input)),
  photo: t.procedure.input(value => Number(value)).query(({ input }) => findPhoto(input)),
})
export type Router = typeof router

let handler = createHTTPHandler({ router, createContext: ({ req }) => ({ user: user(req) }) })
handler = readYourWrites(db, { user })(handler) // sessions

listen(createServer(handler))
