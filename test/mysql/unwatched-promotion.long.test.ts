/** A replica is promoted while a process is idle or has not started, by mistake or in a failover: who gets its writes? */
import { expect, onTestFinished, test } from 'vitest'
import { DIALECTS } from '../../proof/chaos/dialects.ts'
import type { Tidemark, TidemarkConfig } from '../../src/engines/mysql/index.ts'
import { type Cluster, startMysqlCluster } from '../../src/testing/index.ts'
import type { MysqlFlavor } from '../../src/testing/mysql/flavors.ts'
import { portOf, until, withPort } from '../support/database.ts'
import { describeEachFlavor } from '../support/mysql-flavors.ts'
import { tcpProxy } from '../support/tcp-proxy.ts'
import { nodeOf, open, runAll, scalar } from './open-database.ts'

const WRITE = 'INSERT INTO t VALUES (?, @@port)'
const BOTH_NAMED = /primary and replica-1 accept writes/
const PROMOTE = ['STOP REPLICA', 'RESET REPLICA ALL', 'SET GLOBAL read_only = OFF']

let cluster: Cluster
let ids = 0

async function start(flavor: MysqlFlavor, replicas: number): Promise<void> {
  cluster = await startMysqlCluster({ flavor, replicas })
  onTestFinished(() => cluster.close())
  await cluster.query('primary', 'CREATE TABLE t (id int PRIMARY KEY, port int)')
  await cluster.caughtUp()
}

const opened = async (config?: TidemarkConfig) => (await open(cluster, { pool: { allowPublicKeyRetrieval: true }, ...config })).db

async function openedIdle(config?: TidemarkConfig): Promise<Tidemark> {
  const db = await opened({ idleAfterMs: 1, ...config })
  await until(() => db.status().every(({ ageMs }) => ageMs > 500), 'the process is idle')
  return db
}

/** The server that takes a write of the process, or the error's message. */
async function writerOf(db: Tidemark): Promise<string | undefined> {
  const [session, id] = [db.session(), ++ids]
  const answer = await session.query(WRITE, [id]).catch((error: Error) => error)
  if (answer instanceof Error) return answer.message
  const port = await scalar(session, 'SELECT port FROM t WHERE id = ? FOR UPDATE', [id])
  return cluster.nodes.find(node => portOf(cluster.url(node)) === port)
}

/** Connects as a backup or CDC tool does, which the server lists among its replicas. */
async function readBinaryLog(node: string): Promise<void> {
  onTestFinished(await DIALECTS.mysql.readLog(cluster.url(node)))
  const isListed = async () =>
    (await cluster.query(node, "SELECT id FROM information_schema.processlist WHERE command LIKE 'Binlog Dump%'")).length === 2
  await until(isListed, 'the tool reads beside the replica')
}

describeEachFlavor('a promotion that a process has not watched', flavor => {
  test('the old primary is writable again before the first write on the new one: neither gets writes', async () => {
    await start(flavor, 1)
    const [afterFailover, afterReturn] = [await openedIdle(), await openedIdle()]
    await cluster.kill('primary')
    await cluster.promote('replica-1')
    await cluster.start('primary')

    const processes = [await opened(), afterReturn]
    for (const db of processes) expect(await writerOf(db)).toMatch(BOTH_NAMED)

    await cluster.query('primary', 'SET GLOBAL read_only = ON')
    for (const db of processes) await expect.poll(() => writerOf(db)).toBe('replica-1')

    await cluster.kill('primary')
    for (const db of [await opened(), afterFailover]) await expect.poll(() => writerOf(db)).toBe('replica-1')
  })

  test('stopping a writable replica for a backup is no promotion, but stopping it after it has lost its source is', async () => {
    await start(flavor, 1)
    await cluster.query('replica-1', 'SET GLOBAL read_only = OFF')
    const idle = await openedIdle()
    await cluster.query('replica-1', 'STOP REPLICA')
    for (const db of [await opened(), idle]) expect(await writerOf(db)).toBe('primary')

    await cluster.query('replica-1', 'START REPLICA')
    await cluster.caughtUp()
    await cluster.kill('primary')
    const hasLostSource = async () => Number((await cluster.query('replica-1', 'SHOW REPLICA STATUS'))[0]!.Last_IO_Errno) > 0
    await until(hasLostSource, 'the replica has lost its source')
    await cluster.query('replica-1', 'STOP REPLICA')
    await cluster.start('primary')
    expect(await writerOf(await opened())).toMatch(BOTH_NAMED)
  })

  test('a detached replica without a write is no rival of a primary that goes on, but is one of a primary that has crashed', async () => {
    await start(flavor, 1)
    const idle = await openedIdle()
    await runAll(cluster, 'replica-1', ...PROMOTE)
    await cluster.query('primary', WRITE, [++ids])
    expect(await writerOf(await opened())).toBe('primary')
    await expect.poll(() => writerOf(idle)).toBe('primary')

    await cluster.kill('primary')
    await cluster.start('primary')
    const afterCrash = await opened()
    expect(await writerOf(afterCrash)).toMatch(BOTH_NAMED)
    await cluster.query('primary', WRITE, [++ids])
    await expect.poll(() => writerOf(afterCrash)).toBe('primary')
  })

  test('without a configured primary, a writable replica gets no writes, whether it is listed first or answers alone', async () => {
    await start(flavor, 1)
    await cluster.query('replica-1', 'SET GLOBAL read_only = OFF')
    const listed = { primary: undefined, replicas: undefined, nodes: ['replica-1', 'primary'].map(name => nodeOf(cluster, name)) }
    expect(await writerOf(await opened(listed))).toBe('primary')

    await cluster.stop('primary')
    const db = await opened(listed)
    expect(await writerOf(db)).toMatch(/no primary is known/)
    await cluster.start('primary')
    await expect.poll(() => writerOf(db)).toBe('primary')
  })

  test('a stray gets no writes while a replica receives from the unreachable primary, but does once that stops', async () => {
    await start(flavor, 2)
    const link = await tcpProxy(portOf(cluster.url('primary')))
    const primary = { name: 'primary', url: withPort(cluster.url('primary'), link.port) }
    const idle = await openedIdle({ primary })
    await runAll(cluster, 'replica-1', ...PROMOTE)
    await link.close()

    const processes = [await opened({ primary }), idle]
    const stillFollowed = /replica-1 accepts writes, but replica-2 still replicates .* primary cannot be reached/
    for (const db of processes) await expect.poll(() => writerOf(db)).toMatch(stillFollowed)
    expect(await cluster.query('replica-1', 'SELECT id FROM t')).toEqual([])

    await cluster.kill('primary')
    for (const db of processes) await expect.poll(() => writerOf(db)).toBe('replica-1')
  })

  test('after a failover, a replica behind an unlisted relay does not keep a new process from the first write', async () => {
    await start(flavor, 2)
    const behindRelay = await cluster.addReplica({ from: 'replica-2' })
    await cluster.caughtUp()
    await cluster.kill('primary')
    await cluster.promote('replica-1')

    const db = await opened({ replicas: ['replica-1', behindRelay].map(name => nodeOf(cluster, name)) })
    expect(await writerOf(db)).toBe('replica-1')
  })

  test('a cascading replica does not speak for its promoted source', async () => {
    await start(flavor, 1)
    await cluster.addReplica({ from: 'replica-1' })
    await cluster.query('primary', WRITE, [++ids])
    await cluster.caughtUp()
    const [idle, running] = [await openedIdle(), await opened({ idleAfterMs: 600_000 })]
    await runAll(cluster, 'replica-1', ...PROMOTE)

    await until(() => running.status().some(({ problem }) => problem?.includes('is a stray')), 'the stray is known')
    await readBinaryLog('replica-1')
    expect(await writerOf(running)).toBe('primary')
    for (const db of [idle, await opened()]) expect(await writerOf(db)).toMatch(BOTH_NAMED)
  })
})
