/** The names that a block marked `fragment` may use without a declaration. Handlers have the names from their frameworks' documentation. */
export const PRELUDE = `
import type { IncomingMessage, Server } from 'node:http'
import type { Express as ExpressApp, Request as ExpressRequest, RequestHandler, Response as ExpressResponse } from 'express'
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify'
import type { Context as HonoContext } from 'hono'
import type { Context as KoaContext } from 'koa'
import type { TokenStorage } from 'tidemark/fetch'
import type { PostgresSession, Tidemark, TidemarkConfig } from 'tidemark/postgres'
import type { Cluster } from 'tidemark/testing'

declare module 'fastify' {
  interface FastifyRequest {
    user?: { id: string }
  }
}

declare global {
  namespace Express {
    interface Request {
      user?: { id: string }
    }
  }
  const db: Tidemark
  const reports: Tidemark
  const config: TidemarkConfig
  const primary: string
  const replicas: string[]
  const secret: string
  const server: Server
  const session: PostgresSession
  const cluster: Cluster
  /** Of Express; \`register\` of Fastify. */
  const app: ExpressApp & Pick<FastifyInstance, 'register'>
  const authenticate: RequestHandler
  const req: ExpressRequest
  const res: ExpressResponse
  const request: FastifyRequest
  const reply: FastifyReply
  const c: HonoContext
  const ctx: KoaContext
  /** For a server without a framework: the authentication and the routes. */
  function userOf(request: Request): Promise<string | undefined>
  function route(request: Request): Promise<Response>
  /** The token that a client sent, a queue delivered, or a user id from wherever the application has it. */
  const token: string | undefined
  const userId: string
  function userOfHandshake(request: IncomingMessage): string | undefined
  /** The names of the program in recipes/users.md, and a JWT library's check. */
  const writePool: import('pg').Pool
  function userOfKey(authorization?: string): Promise<string | undefined>
  function verifyJwt(authorization?: string): Promise<{ sub: string }>
  /** The names of the program in two-pools.md. */
  const writer: import('knex').Knex
  const reader: import('knex').Knex
  /** The application's queries and cache in questions.md. */
  function save(): Promise<void>
  function load(): Promise<object[]>
  const cache: import('tidemark').FencedCache
  /** Outlines of packages that the project's root does not install. */
  const PrismaClient: new (options: { adapter: object }) => { $extends(extension: { name: string }): object }
  const PrismaPg: new (pool: import('pg').Pool) => object
  const PrismaMariaDb: new (pool: object) => object
  const WebSocketServer: new (options: { server: Server } | { noServer: true }) => import('node:events').EventEmitter & {
    handleUpgrade(request: IncomingMessage, socket: object, head: object, connected: (connection: object) => void): void
  }
  const axios: { post(url: string, data: object, config: { headers: Record<string, string> }): Promise<{ headers: object }> }
  /** Of browsers. */
  const localStorage: TokenStorage
}
`
