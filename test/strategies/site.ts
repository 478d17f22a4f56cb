/** An application as users run it: two processes with Express, the middleware and Knex, and browsers with cookies. */
import { once } from 'node:events'
import type { AddressInfo } from 'node:net'
import express from 'express'
import knex from 'knex'
import { systemClock } from '../../src/core/time/clock.ts'
import type { Tidemark } from '../../src/engines/postgres/index.ts'
import { readYourWrites } from '../../src/http/express.ts'
import { type Outcome, replica } from '../../src/index.ts'
import { attach } from '../../src/orm/knex/index.ts'
import { SECRET } from '../support/database.ts'
import { PATIENCE_MS } from '../support/patience.ts'

export const CREATE_PHOTOS = 'CREATE TABLE photos (author varchar(64) PRIMARY KEY)'

/** The wall clock of all processes and browsers. */
let skippedMs = 0
const clock = { ...systemClock, wallNow: () => Date.now() + skippedMs }

export function skipTime(ms: number): void {
  skippedMs += ms
}

const OPTIONS = {
  guarantee: 'read-your-writes',
  secret: SECRET,
  clock,
  idleAfterMs: 10 * PATIENCE_MS,
  pollTimeoutMs: PATIENCE_MS,
  logger: { warn() {} },
}

export interface AppProcess {
  readonly db: Tidemark
  readonly origin: string
  close(): Promise<void>
}

export interface Page {
  readonly hasPhoto?: boolean
  readonly outcome?: Outcome
  readonly error?: { readonly code: string; readonly message: string }
}

/** `config` has the servers and the strategy. */
export async function startProcess(url: string, config: object): Promise<AppProcess> {
  const isPostgres = url.startsWith('postgres')
  const orm = knex({ client: isPostgres ? 'pg' : 'mysql2', connection: url, log: { warn() {} } })
  const db = await attach<Tidemark>(orm, { ...OPTIONS, ...(isPostgres && { waitForCatalog: true }), ...config })

  const userOf = (request: express.Request) => String(request.query.user)
  const route = (work: (author: string) => Promise<unknown>) => async (request: express.Request, response: express.Response) => {
    const page = await work(userOf(request)).then(
      photo => ({ hasPhoto: photo !== undefined, outcome: db.currentSession?.lastOutcome }),
      ({ code, message }) => ({ error: { code, message } }),
    )
    response.json(page)
  }
  const save = route(author => orm('photos').insert({ author }))
  const show = route(author => orm('photos').where({ author }).first())
  const probeReplicas = route(() => db.currentSession!.query('SELECT * FROM photos', [], { ladder: [replica()] }))

  const app = express().use(readYourWrites(db, { user: userOf }))
  const server = app.post('/photo', save).get('/photo', show).get('/replicas', probeReplicas).listen(0, '127.0.0.1')
  // Otherwise the server could close an idle connection just as a browser reuses it.
  server.keepAliveTimeout = 0
  await once(server, 'listening')

  async function close(): Promise<void> {
    server.close()
    server.closeAllConnections()
    await orm.destroy()
  }
  return { db, origin: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, close }
}

/** A browser of a signed-in user. */
export class Device {
  readonly user: string
  readonly #jar = new Map<string, { readonly pair: string; readonly expiresAt: number }>()

  constructor(user: string) {
    this.user = user
  }

  get cookies(): string[] {
    return [...this.#jar.values()].filter(({ expiresAt }) => expiresAt > clock.wallNow()).map(({ pair }) => pair)
  }

  async send(method: string, { origin }: AppProcess, path = '/photo'): Promise<Page> {
    const response = await fetch(`${origin}${path}?user=${this.user}`, { method, headers: { cookie: this.cookies.join('; ') } })

    for (const line of response.headers.getSetCookie()) {
      const expiresAt = clock.wallNow() + Number(/Max-Age=(\d+)/.exec(line)![1]) * 1_000
      this.#jar.set(line.split('=')[0]!, { pair: line.split(';')[0]!, expiresAt })
    }
    return (await response.json()) as Page
  }
}
