import { setTimeout as sleep } from 'node:timers/promises'
import { expect, onTestFinished, test } from 'vitest'
import { fastest } from '../../src/index.ts'
import { until } from '../support/database.ts'
import type { ApplicationKind } from './table/applications.ts'
import {
  type Caller,
  type Cell,
  describeRule,
  type Exception,
  newId,
  type Servers,
  Table,
  User,
  withoutReplicaReads,
} from './table/index.ts'
import type { Together } from './table/table.ts'

const REPLICAS = ['replica-1', 'replica-2']
const HOUR_MS = 3_600_000

const onlySessions: Exception = ({ mode }) => mode !== 'sessions' && 'its own fence already requires every commit'

/** After a hint, a client keeps its connection to the primary, and a transaction or a cursor there counts as a write. */
const KEEP_HINTED_STATE: readonly Cell['path'][] = ['client', 'transaction', 'cursor']

/**
 * On a busy machine, a replica could count as stuck before a story ends. And a read that does not wait for the catalog counts as
 * a write, which would put the primary's position into the token.
 */
const patientOn = (servers: Servers) => (kind: ApplicationKind) => ({
  ...(servers.engine === 'postgres' && { waitForCatalog: true }),
  ...(kind !== 'proxy' && { ladder: [fastest({ maxLagMs: HOUR_MS })] }),
})

/** A replica may serve these reads, but need not: one whose catalog check is late runs on the primary. */
const untilStale = (what: string, read: () => Promise<unknown[]>) =>
  until(async () => (await read()).length === 0, `a replica serves ${what}`)

const SERVERS = { replicas: 2, schema: () => ['INSERT INTO notes VALUES (0)'], pooler: { settings: { server_login_retry: 1 } } }

describeRule('a request never goes back in time', SERVERS, servers => {
  const rowOf = (id: number) => `SELECT port FROM ${servers.here}, notes WHERE id = ${id}`
  const onReplicas = (action: (node: string) => Promise<unknown>) => Promise.all(REPLICAS.map(action))
  const resumeAfterTest = () =>
    onTestFinished(async () => {
      await onReplicas(async node => {
        await servers.cluster.resumeReceiver(node)
        await servers.cluster.resume(node)
        await servers.cluster.lag(node, 0)
      })
      await servers.cluster.caughtUp()
    })

  async function insertByOther(): Promise<number> {
    const id = newId()
    await servers.cluster.query('primary', `INSERT INTO notes VALUES (${id})`)
    return id
  }

  /**
   * Runs `rest` in a request that has read another user's row on the primary, because the replicas lacked its own user's write.
   * By then they have that write, but not the row.
   */
  async function afterReadOnPrimary(cell: Cell, together: Together, rest: (caller: Caller, read: string) => Promise<void>) {
    const own = newId()
    await cell.untilOnReplica(rowOf(0))
    await together(() => onReplicas(node => servers.cluster.pause(node)))
    const insert = `INSERT INTO notes VALUES (${own})`
    // A response may leave before a cursor's write has its position, and the token would then stand for a later one.
    if (cell.path !== 'cursor') await cell.write(insert)
    else await cell.request(() => cell.application.db.currentSession!.query(insert), { method: 'POST' })
    // If the write's position is not known, this read finds it.
    await cell.read(rowOf(own))
    const { lastReceived, read } = await together(async () => {
      const lastReceived = await insertByOther()
      await onReplicas(node => stopAfterReceiving(servers, node))
      return { lastReceived, read: rowOf(await insertByOther()) }
    })

    await cell.request(async caller => {
      expect(cell.nodeOf(await caller.read(read))).toBe('primary')
      await together(() => onReplicas(node => applyOnlyReceived(servers, node, lastReceived)))
      await cell.untilOnReplica(rowOf(own))
      await together(() => {})
      await rest(caller, read)
    })
    return read
  }

  test("from the primary to a replica that has caught up with its user's write", async () => {
    await using table = await Table.open(servers, { except: onlySessions, options: patientOn(servers) })
    resumeAfterTest()

    await table.each(async (cell, together) => {
      const read = await afterReadOnPrimary(cell, together, async (caller, read) => {
        expect(await caller.read(read)).toHaveLength(1)
        const parallel = await Promise.all([caller.read(read), caller.read(read)])
        expect(parallel.flat()).toHaveLength(2)
      })

      // The token has not taken the binding over, so the user's next request reads the replicas' older state.
      await untilStale('the next request', () => cell.read(read))

      if (KEEP_HINTED_STATE.includes(cell.path)) return
      const afterHint = async (caller: Caller) => {
        expect(await caller.read(`/* tidemark: primary */ ${read}`)).toHaveLength(1)
        return caller.read(read)
      }
      await untilStale('the read after a hint', () => cell.request(afterHint))
    })
  })

  test('within a read-only transaction, after another of its reads has used the primary', async () => {
    const except: Exception = cell => onlySessions(cell) || (cell.path !== 'client' && 'the story needs an open transaction')
    await using table = await Table.open(servers, { except })
    resumeAfterTest()

    await table.each(async cell => {
      await cell.untilOnReplica(rowOf(0))
      await onReplicas(node => servers.cluster.pause(node))
      const read = rowOf(await insertByOther())

      const page = async (caller: Caller) => {
        if (servers.engine === 'mysql') await caller.write('SET TRANSACTION ISOLATION LEVEL READ COMMITTED')
        await caller.write('START TRANSACTION READ ONLY')
        const first = await caller.read(read)

        await cell.application.db.currentSession!.query(read, [], { guarantee: 'latest' })

        expect(await caller.read(read)).toHaveLength(1)
        await caller.write('COMMIT')
        return first
      }
      await untilStale("the transaction's first read", () => cell.request(page))
    })
  })

  test('from a replica that fails to one that is older', async () => {
    await using table = await Table.open(servers, { except: withoutReplicaReads })
    resumeAfterTest()
    onTestFinished(() => servers.cluster.start('replica-1'))

    await table.each(async (cell, together) => {
      await cell.untilOnReplica(rowOf(0))
      const read = await together(async () => {
        await servers.cluster.pause('replica-2')
        const id = await insertByOther()
        await servers.cluster.caughtUp('replica-1')
        if (servers.kind === 'PostgreSQL') await untilAllAvoidLastReplica(table)
        return rowOf(id)
      })

      const page = async (caller: Caller) => {
        if (cell.nodeOf(await caller.read(read)) !== 'replica-1') return false
        await together(() => servers.cluster.stop('replica-1'))
        expect(cell.nodeOf(await caller.read(read))).toBe('primary')
        return true
      }
      while (!(await cell.request(page, { user: new User() }))) await sleep(200)
    })
  })

  const failsWithPrimary: Exception = ({ path }) => {
    if (path === 'proxy') return 'the client loses its connection with the primary'
    const holdsConnection = path === 'transaction' || path === 'cursor'
    return holdsConnection && servers.kind === 'PgBouncer' && 'until the next poll, PgBouncer lends it a connection to no server'
  }

  test('unless the primary is down, so that the read would fail', async () => {
    await using table = await Table.open(servers, { except: onlySessions, options: patientOn(servers) })

    await table.each(async (cell, together) => {
      await afterReadOnPrimary(cell, together, async (caller, read) => {
        await together(() => servers.cluster.stop('primary'))
        expect(await caller.read(read)).toEqual([])
      })
    }, failsWithPrimary)
  })
})

/**
 * The proxy orders the reads of a request for only ten seconds. So its cell must not wait, with an open request, for an
 * application that prefers the paused replica until that exceeds the default `maxLagMs`.
 */
function untilAllAvoidLastReplica({ applications }: Table): Promise<void> {
  const isTooOld = ({ db }: Cell['application']) => (db.status().at(-1)!.stalenessMs ?? 0) > 11_000
  return until(() => applications.every(isTooOld), 'the paused replica is too old for all applications', 60_000)
}

/** The replica keeps the log that the primary has now, and receives no more. */
async function stopAfterReceiving({ cluster, engine }: Servers, replica: string): Promise<void> {
  const isMysql = engine === 'mysql'
  const [logged] = await cluster.query('primary', `SELECT ${isMysql ? '@@gtid_executed' : 'pg_current_wal_lsn()'} AS position`)
  const hasReceived = isMysql
    ? `SELECT 1 FROM performance_schema.replication_connection_status
       WHERE GTID_SUBSET('${logged!.position}', CONCAT(received_transaction_set, ',', @@gtid_executed))`
    : `SELECT 1 WHERE pg_last_wal_receive_lsn() >= '${logged!.position}'`

  await until(async () => (await cluster.query(replica, hasReceived)).length > 0, `${replica} has received the log`)
  await cluster.pauseReceiver(replica)
}

/** Without a receiver, a standby cannot prove its timeline. So the receiver starts again, and a lag holds the rest of the log back. */
async function applyOnlyReceived({ cluster }: Servers, replica: string, lastId: number): Promise<void> {
  await cluster.resume(replica)
  await until(
    async () => (await cluster.query(replica, `SELECT id FROM notes WHERE id = ${lastId}`)).length > 0,
    `${replica} has applied its log`,
  )
  await cluster.lag(replica, HOUR_MS)
  await cluster.resumeReceiver(replica)
}
