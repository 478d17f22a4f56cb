/** Starts the whole programs of the guide, which all have the routes `POST /orders` and `GET /orders`. */
import { createHash } from 'node:crypto'
import type { Server } from 'node:http'
import { onTestFinished } from 'vitest'
import { Browser } from '../../examples/browser.ts'
import { newId, REPLICA, type Servers } from '../../orm/servers.ts'
import { SECRET } from '../../support/database.ts'
import { runGuide, urlOf } from './guide.ts'

export const SCHEMA = [
  'CREATE TABLE orders (user_id varchar(20), item varchar(20))',
  'CREATE TABLE api_keys (hash varchar(64) PRIMARY KEY, user_id varchar(20), last_used_at timestamp(6))',
]

/** What the guide tells users of MySQL to change. */
const ON_MYSQL = {
  '= db.primary.pool': '= db.primary.pool.promise()',
  '= db.replica.pool': '= db.replica.pool.promise()',
  '{ rows }': '[rows]',
  $1: '?',
  $2: '?',
  "client: 'pg'": "client: 'mysql2'",
  "type: 'postgres'": "type: 'mysql'",
}

export interface Program {
  /** A text that only this program contains. */
  readonly part: string
  /** The expression that closes what the program has opened, except for its server. */
  readonly close: string
  readonly changes?: Readonly<Record<string, string>>
  readonly env?: Readonly<Record<string, string | undefined>>
  readonly names?: object
}

/** Runs one process of the program until the test has finished, and resolves to its URL. */
export async function startProgram(servers: Servers, { part, close, changes, env, names }: Program): Promise<string> {
  const { cluster, engine } = servers
  const addresses = { PRIMARY_URL: cluster.url('primary'), REPLICA_URL: cluster.url(REPLICA), TIDEMARK_SECRET: SECRET }

  const started = await runGuide<{ server: Server; close(): Promise<void> }>(servers, part, {
    names: { ...names, process: { env: { ...addresses, ...env } } },
    changes: { ...changes, ...(engine === 'mysql' && ON_MYSQL), 'listen(3000)': "listen(0, '127.0.0.1')" },
    result: `{ server, close: async () => void (await (${close})) }`,
  })
  onTestFinished(started.close)
  return urlOf(started.server)
}

export interface Customer {
  /** Resolves to the new order's item. */
  order(url: string): Promise<string>
  items(url: string): Promise<string[]>
}

/** Makes a customer from the function that sends its requests. */
export function customerOf(send: (url: string, method: string, body?: object) => Promise<Response>): Customer {
  async function expectOk(response: Response) {
    if (!response.ok) throw new Error(`the program answered ${response.status}: ${await response.text()}`)
    return response
  }

  return {
    async order(url) {
      const item = `item ${newId()}`
      await send(`${url}/orders`, 'POST', { item }).then(expectOk)
      return item
    },
    async items(url) {
      const response = await send(`${url}/orders`, 'GET').then(expectOk)
      return ((await response.json()) as { item: string }[]).map(({ item }) => item)
    },
  }
}

export function asJson(method: string, body?: object, headers = {}): RequestInit {
  return { method, headers: { ...headers, 'content-type': 'application/json' }, ...(body && { body: JSON.stringify(body) }) }
}

export function withCookies(headers = {}): Customer {
  const browser = new Browser([], headers)
  return customerOf((url, method, body) => browser.fetch(url, asJson(method, body)))
}

export function withBearer(key: string): Customer {
  return customerOf((url, method, body) => fetch(url, asJson(method, body, { authorization: `Bearer ${key}` })))
}

/** Creates a user on the primary, whose key is the same as its name. */
export async function newUser({ cluster }: Servers): Promise<string> {
  const user = `user-${newId()}`
  const hash = createHash('sha256').update(user).digest('hex')
  await cluster.query('primary', `INSERT INTO api_keys (hash, user_id) VALUES ('${hash}', '${user}')`)
  return user
}

/** Saves an order behind Tidemark's back. While the replica is paused, only a read on the primary shows it. */
export async function unrelatedOrder({ cluster }: Servers, user = 'nobody'): Promise<string> {
  const item = `unrelated ${newId()}`
  await cluster.query('primary', `INSERT INTO orders VALUES ('${user}', '${item}')`)
  return item
}
