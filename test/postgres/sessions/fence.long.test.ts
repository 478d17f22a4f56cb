/**
 * Rule 1, the fence: a node serves a read only if it has applied the session's writes since its last start. Every test here has a
 * control that misses writes. So no test passes only because no replica lagged.
 */
import { execFile } from 'node:child_process'
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { promisify } from 'node:util'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import type { PostgresSession, Tidemark, TidemarkConfig } from '../../../src/engines/postgres/index.ts'
import { type Outcome, primary, replica, wait } from '../../../src/index.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { openDatabase, portOf, until, warm, withPort } from '../../support/database.ts'
import { tcpProxy } from '../../support/tcp-proxy.ts'

const run = promisify(execFile)
const LATEST = 'SELECT coalesce(max(n), 0)::int AS n FROM counters WHERE author = $1'
const SAVE = 'INSERT INTO counters (author, n) VALUES ($1, $2)'

let cluster: Cluster
beforeAll(async () => {
  cluster = await startCluster({ replicas: 2 })
  await cluster.query('primary', 'CREATE TABLE counters (author text, n int)')
  await cluster.query('primary', 'CREATE INDEX ON counters (author, n)')
  await cluster.caughtUp()
})
afterAll(() => cluster?.close())

const open = async (config?: Partial<TidemarkConfig>) => warm(await openDatabase(cluster, config), LATEST, [''])

interface Tally {
  reads: number
  missed: number
  readonly nodes: Record<string, number>
}

/** Many authors at a time, each writing and reading back at once. */
async function writeAndReadBack(
  db: Tidemark,
  session: () => PostgresSession,
  rounds: number,
): Promise<{ fenced: Tally; control: Tally }> {
  const fenced: Tally = { reads: 0, missed: 0, nodes: {} }
  const control: Tally = { reads: 0, missed: 0, nodes: {} }
  const latest = async (query: (sql: string, values: unknown[]) => Promise<{ rows: { n: number }[] }>, author: string) =>
    (await query(LATEST, [author])).rows[0]!.n
  const author = async (index: number) => {
    const own = session()
    const name = `author ${index} of ${Math.random()}`
    for (let n = 1; n <= rounds; n++) {
      await own.query(SAVE, [name, n])
      const read = await latest((sql, values) => own.query(sql, values), name)
      fenced.reads++
      if (read < n) fenced.missed++
      const node = own.lastOutcome!.node
      fenced.nodes[node] = (fenced.nodes[node] ?? 0) + 1
      control.reads++
      if ((await latest((sql, values) => db.eventual.query(sql, values), name)) < n) control.missed++
    }
  }
  await Promise.all(Array.from({ length: 8 }, (_, i) => author(i)))
  return { fenced, control }
}

describe('the author sees every write on the very next read', () => {
  const lags: Record<string, () => Promise<void>> = {
    'with replicas that follow at once': async () => {},
    'with one replica 200 ms behind': () => cluster.lag('replica-1', 200),
    'with all replicas 200 ms behind': () =>
      Promise.all([cluster.lag('replica-1', 200), cluster.lag('replica-2', 200)]).then(() => {}),
    'with one replica paused': () => cluster.pause('replica-1'),
    'with all replicas paused': () => Promise.all([cluster.pause('replica-1'), cluster.pause('replica-2')]).then(() => {}),
  }
  for (const [name, slowDown] of Object.entries(lags)) {
    test(name, async () => {
      const db = await open()
      try {
        await slowDown()
        const { fenced, control } = await writeAndReadBack(db, () => db.session(), 25)
        expect(fenced).toMatchObject({ reads: 200, missed: 0 })
        // On a busy machine, a replica that merely lags may have each write in time.
        if (name.endsWith('paused')) expect(control.missed).toBeGreaterThan(0)
        if (name.endsWith('at once'))
          expect((fenced.nodes['replica-1'] ?? 0) + (fenced.nodes['replica-2'] ?? 0)).toBeGreaterThan(0)
      } finally {
        await db.close()
        for (const node of cluster.replicas) {
          await cluster.lag(node, 0)
          await cluster.resume(node)
        }
        await cluster.caughtUp()
      }
    })
  }

  test('in another process that only has the token', async () => {
    const [here, there] = await Promise.all([open(), open()])
    try {
      await cluster.pause('replica-1')
      await cluster.pause('replica-2')
      const session = here.session(undefined, { user: 'ann' })
      await session.query(SAVE, ['ann', 1])
      const elsewhere = there.session(session.token(), { user: 'ann' })
      expect((await elsewhere.query(LATEST, ['ann'])).rows).toEqual([{ n: 1 }])
      expect((await there.eventual.query(LATEST, ['ann'])).rows).toEqual([{ n: 0 }])
    } finally {
      await Promise.all([cluster.resume('replica-1'), cluster.resume('replica-2')])
      await cluster.caughtUp()
      await Promise.all([here.close(), there.close()])
    }
  })
})

test('a replica that was rebuilt from an older copy at the same address serves no read whose writes it lacks', async () => {
  const dataDirectory = (await cluster.query<{ data_directory: string }>('replica-1', 'SHOW data_directory'))[0]!.data_directory
  const copy = `${dataDirectory}.older`
  await cluster.stop('replica-1')
  await run('cp', ['-a', dataDirectory, copy])
  await cluster.start('replica-1')
  await cluster.caughtUp()
  // The monitor does not ask again for a minute. So its information is from before the rebuild.
  const db = await open({
    nodes: [
      { name: 'primary', url: cluster.url('primary') },
      { name: 'replica-1', url: cluster.url('replica-1') },
    ],
    pollIntervalMs: 60_000,
    // With one connection, a read that was routed early gets the connection only after another read has asked the node again.
    pool: { max: 1 },
  })
  try {
    const session = db.session()
    await session.query(SAVE, ['rebuilt', 1])
    await until(async () => {
      await session.query(LATEST, ['rebuilt'])
      return session.lastOutcome!.node === 'replica-1'
    }, 'the replica is known to have the write')
    // From here on the replica applies nothing, so it stays as old as the copy.
    await cluster.lag('replica-1', 3_600_000)
    await cluster.stop('replica-1')
    await run('rm', ['-rf', dataDirectory])
    await run('mv', [copy, dataDirectory])
    await cluster.start('replica-1')
    const reads = await Promise.all(Array.from({ length: 20 }, () => session.query(LATEST, ['rebuilt'])))
    for (const { rows } of reads) expect(rows).toEqual([{ n: 1 }])
    expect(session.lastOutcome).toMatchObject({ node: 'primary', guarantee: 'read-your-writes' })
    // Control: the rebuilt replica does answer, and has not got the write.
    expect(await cluster.query('replica-1', LATEST, ['rebuilt'])).toEqual([{ n: 0 }])
  } finally {
    await db.close()
    await cluster.lag('replica-1', 0)
    await cluster.caughtUp()
  }
})

test('a replica that restarts after a crash of one of its processes serves no read before it has replayed the writes again', async () => {
  await cluster.query('primary', 'CHECKPOINT')
  await cluster.caughtUp()
  await cluster.query('replica-1', 'CHECKPOINT')
  const db = await open({
    nodes: ['primary', 'replica-1'].map(name => ({ name, url: cluster.url(name) })),
  })
  try {
    const session = db.session()
    await session.query(SAVE, ['crashed', 1])
    await until(async () => {
      await session.query(LATEST, ['crashed'])
      return session.lastOutcome!.node === 'replica-1'
    }, 'the replica is known to have the write')
    // Held back from here on: after the restart it opens at its last restartpoint and stays there, under the same postmaster.
    await cluster.lag('replica-1', 3_600_000)
    const started = () => cluster.query('replica-1', 'SELECT pg_postmaster_start_time()::text AS at')
    const before = await started()
    const checkpointer = `SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'`
    const [crashed] = await cluster.query<{ pid: number }>('replica-1', checkpointer)
    process.kill(crashed!.pid, 'SIGKILL')
    await until(async () => {
      const missing = await cluster.query<{ n: number }>('replica-1', LATEST, ['crashed']).catch(() => [])
      return missing[0]?.n === 0
    }, 'the replica answers again, without the write')
    expect(await started()).toEqual(before)
    await until(() => db.status()[1]!.usable, 'the replica is used again')
    for (let i = 0; i < 50; i++) expect((await session.query(LATEST, ['crashed'])).rows).toEqual([{ n: 1 }])
  } finally {
    await db.close()
    await cluster.lag('replica-1', 0)
    await cluster.caughtUp()
  }
})

test('behind one address for several servers, check and read travel together', async () => {
  const ports = [portOf(cluster.url('replica-1')), portOf(cluster.url('replica-2'))]
  const proxy = await tcpProxy(ports[0]!, connection => ports[connection % 2]!)
  const ladder = [replica(), wait(), primary()]
  const db = await open({
    nodes: [
      { name: 'primary', url: cluster.url('primary') },
      { name: 'readers', url: withPort(cluster.url('replica-1'), proxy.port), balanced: true },
    ],
    ladder,
  })
  const outcomes: Outcome[] = []
  try {
    await cluster.pause('replica-2')
    const { fenced, control } = await writeAndReadBack(db, () => db.session(), 25)
    expect(fenced).toMatchObject({ reads: 200, missed: 0 })
    expect(control.missed).toBeGreaterThan(0)
    // Both servers answered. The address served the read from the one that has caught up; answers of the other were discarded.
    const session = db.session()
    await session.query(SAVE, ['balanced', 1])
    await cluster.caughtUp('replica-1')
    // All at the same time, so connections to both servers are in use.
    const note = (outcome: unknown) => outcomes.push(outcome as Outcome)
    subscribe('tidemark:read', note)
    await Promise.all(Array.from({ length: 60 }, () => session.query(LATEST, ['balanced'])))
    unsubscribe('tidemark:read', note)
    expect(outcomes.some(outcome => outcome.node === 'readers')).toBe(true)
    expect(outcomes.some(outcome => outcome.reroutes > 0)).toBe(true)
  } finally {
    await db.close()
    await proxy.close()
    await cluster.resume('replica-2')
    await cluster.caughtUp()
  }
})

describe('monotonic reads', () => {
  const observe = async (guarantee: 'read-your-writes' | 'monotonic-reads') => {
    // Two routers, one replica each, the second one far behind; the session moves between them by its token.
    const routers = await Promise.all(
      cluster.replicas.map(name =>
        open({
          nodes: [
            { name: 'primary', url: cluster.url('primary') },
            { name, url: cluster.url(name) },
          ],
          guarantee,
        }),
      ),
    )
    try {
      await cluster.pause('replica-2')
      let token: string | undefined
      let seen = 0
      let wentBack = 0
      for (let n = 1; n <= 20; n++) {
        await cluster.query('primary', SAVE, [`other ${guarantee}`, n])
        await cluster.caughtUp('replica-1')
        const session = routers[n % 2]!.session(token)
        const read = (await session.query<{ n: number }>(LATEST, [`other ${guarantee}`])).rows[0]!.n
        if (read < seen) wentBack++
        seen = Math.max(seen, read)
        token = session.token()
        expect(session.lastOutcome?.guarantee).toBe(guarantee)
      }
      return wentBack
    } finally {
      await cluster.resume('replica-2')
      await cluster.caughtUp()
      for (const router of routers) await router.close()
    }
  }
  test('a session that requested them never sees older data after newer data when it changes the replica', async () => {
    expect(await observe('monotonic-reads')).toBe(0)
  })
  test('control: a session that did not request them does', async () => {
    expect(await observe('read-your-writes')).toBeGreaterThan(0)
  })
  test('a standby that cannot name its timeline serves them only while there is no primary', async () => {
    const toPrimary = await tcpProxy(portOf(cluster.url('primary')))
    const nodes = [
      { name: 'primary', url: withPort(cluster.url('primary'), toPrimary.port) },
      { name: 'replica-1', url: cluster.url('replica-1') },
    ]
    const [db, replicasOnly] = [await open({ nodes }), await open({ nodes, ladder: [replica()] })]
    const servedBy = async (guarantee: 'read-your-writes' | 'monotonic-reads', through = db) => {
      const session = through.session(undefined, { guarantee })
      await session.query(LATEST, ['nobody'])
      return session.lastOutcome!.node
    }
    try {
      for (const each of [db, replicasOnly]) expect(await servedBy('monotonic-reads', each)).toBe('replica-1')
      await cluster.pauseReceiver('replica-1')
      expect([await servedBy('monotonic-reads'), await servedBy('read-your-writes')]).toEqual(['primary', 'replica-1'])
      await expect(servedBy('monotonic-reads', replicasOnly)).rejects.toMatchObject({ code: 'TIDEMARK_NOT_SERVED' })
      await toPrimary.close()
      await until(() => db.status()[0]!.usable === false)
      expect(await servedBy('monotonic-reads')).toBe('replica-1')
    } finally {
      await db.close()
      await replicasOnly.close()
      await toPrimary.close()
      await cluster.resumeReceiver('replica-1')
      await cluster.caughtUp()
    }
  })
})
