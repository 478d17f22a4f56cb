import { once } from 'node:events'
import { connect } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Knex } from 'knex'
import type pg from 'pg'
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest'
import type { PostgresSession } from '../../src/engines/postgres/index.ts'
import { portOf, until, withPort } from '../support/database.ts'
import { lock, untilBlocked, untilNoneBlocked } from '../support/locks.ts'
import { type TcpProxy, tcpProxy } from '../support/tcp-proxy.ts'
import { expectDone, outcomeOf, stopPrimary, untilWaiting, WAITS_FOR_FAILOVER } from './outage.ts'
import { DRIVERS } from './table/drivers.ts'
import { type Caller, type Cell, describeRule, type Exception, newId, REPLICA, Table } from './table/index.ts'

const POST = { method: 'POST' }
const POOL_SIZE = 12
/** Well beyond the second that Tidemark waits for a cancel request. */
const LATE_MS = 2_500

const schema = () => ['CREATE TABLE drafts (id int)']
const note = (id: number) => `INSERT INTO notes VALUES (${id})`

/** One statement, and the way in which its path cancels it. */
interface Cancellable {
  send(sql: string): Promise<unknown>
  cancel(): Promise<unknown>
}

/** `Client`: on a separate connection of that class, as Kysely does. `pool`: by a statement of the pool. */
type Via = 'Client' | 'pool'

const withoutCancel: Exception = ({ path }) => ['pool.query', 'Sequelize', 'TypeORM'].includes(path) && 'it has no way to cancel'

const withoutUnsentStatement: Exception = ({ mode }) =>
  mode === 'outside a session' && 'as with a plain pool, the checkout waits, and there is no statement yet'

async function cancelById(pool: pg.Pool, id: number, via: Via): Promise<unknown> {
  const sql = `select pg_cancel_backend(${id})`
  if (via === 'pool') return pool.query(sql)

  const { Client } = pool as unknown as { Client: typeof pg.Client }
  const control = new Client({ ...pool.options, password: pool.options.password })
  await control.connect()
  return control.query(sql).finally(() => control.end())
}

/** Sends the protocol's CancelRequest, as psql does. */
async function cancelByKey(client: pg.Client): Promise<unknown> {
  const request = Buffer.alloc(16)
  const fields: number[] = [16, 80877102, Reflect.get(client, 'processID'), Reflect.get(client, 'secretKey')]
  for (const [at, field] of fields.entries()) request.writeInt32BE(field, 4 * at)

  const socket = connect(client.port, client.host).resume()
  socket.write(request)
  return once(socket, 'close')
}

/** Resolves to the outcome, or to `still waits` if a cancel has not ended the statement. */
const promptly = (outcome: Promise<string>) => Promise.race([outcome, sleep(15_000, 'still waits', { ref: false })])

describeRule('cancelled work never runs later', { schema, links: true }, servers => {
  const driver = DRIVERS[servers.engine]
  const isMysql = servers.engine === 'mysql'

  const withoutServerId: Exception = cell =>
    withoutCancel(cell) ||
    (servers.kind === 'PgBouncer' &&
      cell.mode === 'outside a session' &&
      cell.path !== 'Knex' &&
      "as with a plain pool, the client shows PgBouncer's id, which no server knows")

  async function onClient({ path, application: { db } }: Cell, via: Via): Promise<Cancellable> {
    const client = await driver.checkOut(db.pool)
    const id: number = Reflect.get(client.raw as object, isMysql ? 'threadId' : 'processID')

    async function send(sql: string): Promise<unknown> {
      if (path !== 'transaction') return path === 'cursor' ? client.stream(sql) : client.query(sql)
      await client.query('BEGIN')
      const writing = client.query(sql)
      await client.query((await outcomeOf(writing)) === 'done' ? 'COMMIT' : 'ROLLBACK')
      return writing
    }
    return {
      send: sql => send(sql).finally(client.release),
      cancel: () => (isMysql ? driver.query(db.pool, `KILL QUERY ${id}`) : cancelById(db.pool, id, via)),
    }
  }

  async function cancellable(cell: Cell, { raw, write }: Caller, via: Via): Promise<Cancellable> {
    if (cell.path === 'proxy') return { send: write, cancel: () => cancelByKey(raw as pg.Client) }

    if (cell.path === 'session.query') {
      const controller = new AbortController()
      const { signal } = controller
      return { send: sql => (raw as PostgresSession).query(sql, [], { signal }), cancel: async () => controller.abort() }
    }
    if (cell.path !== 'Knex') return onClient(cell, via)

    // `.timeout(ms, { cancel: true })` makes the same calls, but at a fixed time.
    const knex = raw as Knex
    const connection = await knex.client.acquireConnection()
    const release = () => knex.client.releaseConnection(connection)
    return {
      send: sql => knex.raw(sql).connection(connection).then().finally(release),
      cancel: () => knex.client.cancelQuery(connection).finally(release),
    }
  }

  interface Obstacle {
    readonly via: Via
    readonly except: Exception
    /** Resolves to a function that removes the obstacle. */
    raise(): Promise<() => unknown>
    untilReached(statements: readonly string[]): Promise<unknown>
  }

  function cancelAt(table: Table, { via, except, raise, untilReached }: Obstacle): Promise<void> {
    const statements: string[] = []

    return table.each(async (cell, together) => {
      const id = newId()
      statements.push(note(id))
      await cell.write(note(newId()))

      const outcome = await cell.request(async caller => {
        const { send, cancel } = await cancellable(cell, caller, via)
        const remove = await together(raise)
        const sent = outcomeOf(send(note(id)))
        await together(() => outcomeOf(untilReached(statements)))

        const cancelling = outcomeOf(cancel())
        const ended = await promptly(sent)
        // A signal fails its statement after a second, even if the cancel request is still on its way.
        await together(() => outcomeOf(untilNoneBlocked(servers, statements)).then(remove))
        await Promise.all([sent, cancelling])
        return ended
      }, POST)
      await cell.write(note(newId()))

      expect(outcome).toMatch(/^failed: .*(cancel|interrupted|aborted|terminated|closed)/)
      expect(await servers.cluster.query('primary', `SELECT id FROM notes WHERE id = ${id}`)).toEqual([])
    }, except)
  }

  describe('a cancel ends a write that waits', () => {
    let table: Table

    beforeAll(async () => {
      const pool = isMysql ? { connectionLimit: POOL_SIZE } : { max: POOL_SIZE }
      const options = (kind: string) => (kind === 'proxy' ? WAITS_FOR_FAILOVER : { ...WAITS_FOR_FAILOVER, pool })
      table = await Table.open(servers, { options, except: withoutCancel })
    }, 120_000)
    afterEach(async () => {
      if (!servers.cluster.isRunning('primary')) await servers.cluster.start('primary')
    })
    afterAll(() => table?.[Symbol.asyncDispose]())

    test('for a lock', () =>
      cancelAt(table, {
        via: 'Client',
        except: withoutServerId,
        raise: () => lock(servers, 'notes'),
        untilReached: statements => untilBlocked(servers, statements),
      }))

    test('for a free connection', () =>
      cancelAt(table, {
        via: 'Client',
        except: cell => (cell.path === 'proxy' ? 'it has no pool' : withoutUnsentStatement(cell)),
        async raise() {
          const pools = table.applications.filter(({ url }) => url === undefined).map(({ db }) => db.pool)
          const clients = await Promise.all(pools.flatMap(pool => Array.from({ length: POOL_SIZE }, () => driver.checkOut(pool))))
          await Promise.all(clients.map(client => client.query('BEGIN')))
          return () => Promise.all(clients.map(client => client.query('ROLLBACK').finally(client.release)))
        },
        // The writes join the queue during this round trip.
        untilReached: () => servers.cluster.query('primary', 'SELECT 1'),
      }))

    test('for the next primary', () =>
      cancelAt(table, {
        via: 'pool',
        except: withoutUnsentStatement,
        raise: () => stopPrimary(servers, table).then(() => () => servers.cluster.start('primary')),
        untilReached: statements => untilWaiting(table, statements.length),
      }))
  })

  describe('a late cancel', () => {
    const except: Exception = cell => {
      if (cell.path === 'proxy') return 'no two clients share a connection'
      const showsRealId = cell.mode === 'outside a session' && cell.path !== 'Knex'
      return showsRealId ? 'as with a plain pool, the application itself sends the real id to the server' : withoutCancel(cell)
    }
    let slow: TcpProxy
    let table: Table

    // With a monitor user, each cancel request needs a new connection, and this address can delay those.
    beforeAll(async () => {
      const address = new URL(servers.url('primary'))
      slow = await tcpProxy(portOf(address.href))
      const url = (node: string) => (node === 'primary' ? withPort(address.href, slow.port) : servers.url(node))
      const options = { monitor: { user: address.username, password: address.password } }
      table = await Table.open({ ...servers, url }, { options, except })
    }, 120_000)
    afterEach(() => {
      slow.acceptAfterMs = 0
    })
    afterAll(() => table?.[Symbol.asyncDispose]().finally(() => slow.close()))

    test('still ends its write', () =>
      cancelAt(table, {
        via: 'pool',
        except,
        raise: () => lock(servers, 'notes'),
        untilReached: statements => untilBlocked(servers, statements).finally(() => (slow.acceptAfterMs = LATE_MS)),
      }))

    test("never hits the connection's next user", async () => {
      const statements: string[] = []

      await table.each(async (cell, together) => {
        const id = newId()
        statements.push(note(id))
        const [unlockNotes, unlockDrafts] = await together(() => Promise.all([lock(servers, 'notes'), lock(servers, 'drafts')]))

        const { cancelling } = await cell.request(async caller => {
          const { send, cancel } = await cancellable(cell, caller, 'pool')
          const sent = outcomeOf(send(note(id)))
          await together(() => untilBlocked(servers, statements).finally(() => (slow.acceptAfterMs = LATE_MS)))

          // The write ends by itself while its cancel request is on its way.
          const cancelling = outcomeOf(cancel())
          await together(unlockNotes)
          await sent
          return { cancelling }
        }, POST)

        const next = outcomeOf(cell.write(`INSERT INTO drafts VALUES (${id})`))
        await together(() => sleep(2 * LATE_MS).then(unlockDrafts))
        slow.acceptAfterMs = 0
        await cancelling

        expectDone(await next)
      })
    })
  })

  test('close() does not wait for logins to a silent replica', async () => {
    // Nothing but close() ends those logins during this test.
    const options = { pollTimeoutMs: 4_000, connectTimeoutMs: 600_000 }
    const except: Exception = ({ mode }) => mode === 'outside a session' && 'the primary serves all reads'
    await using table = await Table.open(servers, { options, except })
    const closed = new Set<unknown>()

    await table
      .each(async (cell, together) => {
        await cell.untilOnReplica()
        await together(() => servers.cluster.halfOpen(REPLICA))
        // More reads than the replica's pool has idle connections.
        await Promise.all([cell.read(cell.where), cell.read(cell.where), cell.read(cell.where)])

        await together(() => {
          for (const application of table.applications) void application.close().then(() => closed.add(application))
        })
        await until(() => closed.has(cell.application), 'the application has closed', 45_000)
      })
      .finally(() => servers.cluster.heal(REPLICA))
  })
})
