import type { IncomingMessage } from 'node:http'
import { setTimeout as sleep } from 'node:timers/promises'
import { createPool } from 'mysql2/promise'
import pg from 'pg'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { memoryTokenStore } from '../../src/index.ts'
import { type Caller, type Cell, describeRule, type Exception, newId, REPLICA, type Servers, Table, User } from './table/index.ts'
import type { Together } from './table/table.ts'

// Others commit several times within the lag, so the replica never has the primary's newest position. The bound of commit wait
// is far above the lag, so that a busy machine cannot push the replica out of sync.
const LAG_MS = 1_000
const WRITE_EVERY_MS = 100
const BOUND_MS = 10_000
const PAGES = 8
/** A pause of this process can end commit wait's read lease. The replica serves again after about this time. */
const NEW_LEASE_MS = 4_000

const CLIENTS = ['visitor', 'signed-in browser', 'API key'] as const
type Client = (typeof CLIENTS)[number]

interface Setup {
  readonly name: string
  readonly options: () => object
  /** The modes of the setup, each with the clients whose pages the replica must serve. The primary serves the others. */
  readonly offloads: Partial<Record<Cell['mode'], readonly Client[]>>
  readonly except?: Exception
}

const onlyPoolQuery: Exception = ({ path }) => path !== 'pool.query' && 'the first setup covers the other paths'

const SETUPS: readonly Setup[] = [
  {
    name: 'a secret',
    options: () => ({}),
    offloads: { 'commit wait': CLIENTS, sessions: ['visitor', 'signed-in browser'], latest: [] },
    except: cell => (cell.path === 'proxy' ? 'its clients are not HTTP requests' : cell.mode === 'latest' && onlyPoolQuery(cell)),
  },
  { name: 'no secret', options: () => ({ secret: undefined }), offloads: { 'commit wait': CLIENTS }, except: onlyPoolQuery },
  {
    name: 'a token store',
    options: () => ({ store: memoryTokenStore() }),
    offloads: { 'commit wait': CLIENTS, sessions: CLIENTS },
    except: onlyPoolQuery,
  },
]

describeRule('replicas serve the clients that the manual says, under lag and steady writes', {}, servers => {
  let stopWriting: (() => Promise<void>) | undefined

  beforeAll(async () => {
    await servers.cluster.lag(REPLICA, LAG_MS)
    stopWriting = writeSteadily(servers)
  })
  afterAll(() => stopWriting?.())

  test.each(SETUPS)('with the option user and $name', async ({ options, offloads, except }) => {
    const open = (mode: Cell['mode']) =>
      Table.open(servers, {
        options: () => ({ ...options(), ...(mode === 'commit wait' && { commitWaitMs: BOUND_MS }) }),
        middleware: { user: userOf },
        except: cell => (cell.mode === mode ? except?.(cell) : 'each mode has options of its own'),
      })

    for (const [mode, offloaded] of Object.entries(offloads)) {
      await using table = await open(mode as Cell['mode'])

      await table.each(async (cell, together) => {
        await Promise.all(offloaded.map(client => expectOffload(cell, client)))

        const others = CLIENTS.filter(client => !offloaded.includes(client))
        if (others.length > 0) await expectNoOffload(cell, others, servers, together)
      })
    }
  })

  test('a page of 30 reads that begins on the primary returns to a replica with little lag', async () => {
    await servers.cluster.lag(REPLICA, 30)
    await using table = await Table.open(servers, {
      except: cell => (cell.mode === 'sessions' ? onlyPoolQuery(cell) : 'only sessions order the reads of a request'),
    })

    async function replicaReadsOf(cell: Cell, caller: Caller): Promise<number> {
      let onReplica = 0
      for (let i = 0; i < 30; i++, await sleep(10)) {
        await cell.write(`INSERT INTO notes VALUES (${newId()})`, { user: new User() })
        if (cell.nodeOf(await caller.read(cell.where)) === REPLICA) onReplica++
      }
      return onReplica
    }

    // The real lag depends on the machine. `request-order.test.ts` has the exact counts, in virtual time.
    await table.each(async cell => {
      const loadPage = () => cell.request(caller => replicaReadsOf(cell, caller), requestsOf('API key')())
      await expect.poll(loadPage).toBeGreaterThan(15)
    })
  })
})

/** Most pages come from the replica, once the process and the client have settled in. */
async function expectOffload(cell: Cell, client: Client): Promise<void> {
  const nextRequest = requestsOf(client)
  if (client === 'signed-in browser') await cell.write(`INSERT INTO notes VALUES (${newId()})`, nextRequest())

  for (let attempt = 0; attempt < 60 && !(await isOnReplica(cell, nextRequest)); attempt++) await sleep(500)
  expect(await replicaShare(cell, nextRequest, NEW_LEASE_MS), client).toBeGreaterThanOrEqual(0.75)
}

/** The replica is paused, because on a busy machine it could catch up during one slow request. */
async function expectNoOffload(cell: Cell, clients: readonly Client[], { cluster }: Servers, together: Together): Promise<void> {
  await together(async () => {
    await cluster.pause(REPLICA)
    await cluster.query('primary', `INSERT INTO notes VALUES (${newId()})`)
  })

  try {
    for (const client of clients) expect(await replicaShare(cell, requestsOf(client)), client).toBe(0)
  } finally {
    await together(() => cluster.resume(REPLICA))
  }
}

/** A page on the primary always counts. The pause after it keeps one incident from counting for all remaining pages. */
async function replicaShare(cell: Cell, nextRequest: NextRequest, pauseAfterMissMs = 0): Promise<number> {
  let onReplica = 0
  for (let page = 0; page < PAGES; page++) {
    if (await isOnReplica(cell, nextRequest)) onReplica++
    else await sleep(pauseAfterMissMs)
  }
  return onReplica / PAGES
}

type NextRequest = () => { readonly user: User; readonly headers?: Record<string, string> }

/** Only the browser keeps its cookies. */
function requestsOf(client: Client): NextRequest {
  const name = `user-${newId()}`
  if (client === 'visitor') return () => ({ user: new User() })
  if (client === 'API key') return () => ({ user: new User(), headers: { authorization: `Bearer ${name}` } })

  const browser = new User()
  browser.cookies.set('login', name)
  return () => ({ user: browser })
}

function userOf({ headers }: IncomingMessage): string | undefined {
  return /\buser-\d+/.exec(headers.authorization ?? headers.cookie ?? '')?.[0]
}

async function isOnReplica(cell: Cell, nextRequest: NextRequest): Promise<boolean> {
  return cell.nodeOf(await cell.read(cell.where, nextRequest())) === REPLICA
}

/** Returns the function that stops the writes. */
function writeSteadily({ cluster, engine }: Servers): () => Promise<void> {
  const url = cluster.url('primary')
  const pool = engine === 'mysql' ? createPool(url) : new pg.Pool({ connectionString: url })
  const outsider: { query(sql: string): Promise<unknown> } = pool

  let isStopped = false
  const writing = (async () => {
    for (; !isStopped; await sleep(WRITE_EVERY_MS)) await outsider.query(`INSERT INTO notes VALUES (${newId()})`)
  })()

  return () => {
    isStopped = true
    return writing.finally(() => pool.end())
  }
}
