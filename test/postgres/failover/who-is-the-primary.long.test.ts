/** Promotions as they really happen, by mistake too: who gets the writes, and what an operator is told. */
import { setTimeout as sleep } from 'node:timers/promises'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import type { Tidemark } from '../../../src/engines/postgres/index.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { openWaiting, until } from '../../support/database.ts'
import { failure, settled } from '../../support/failover.ts'
import { killPrimary, untilLeading } from '../../support/promotion.ts'

const SAVE = 'INSERT INTO notes (body) VALUES ($1)'
const FAST = { pollIntervalMs: 50, pollTimeoutMs: 500, connectTimeoutMs: 1_000 }

let cluster: Cluster
let db: Tidemark
let warnings: string[]

beforeEach(async () => {
  cluster = await startCluster({ replicas: 2, links: true })
  await cluster.query('primary', 'CREATE TABLE notes (body text)')
  await cluster.caughtUp()
  db = await open()
})
afterEach(async () => {
  await db?.close()
  await cluster?.close()
})

async function open(): Promise<Tidemark> {
  warnings = []
  return openWaiting(cluster, { ...FAST, logger: { warn: message => void warnings.push(message) } })
}
const statusOf = (node: string) => db.status().find(status => status.node === node)!
const bodies = async (node: string) =>
  (await cluster.query<{ body: string }>(node, 'SELECT body FROM notes ORDER BY body')).map(({ body }) => body)
const save = (body: string) => settled(db.session().query(SAVE, [body]), 'a write')

describe('a standby is promoted by mistake while the primary works', () => {
  beforeEach(async () => {
    await save('before')
    await cluster.caughtUp()
    // The kit's own `promote` would take it for the primary from then on.
    await cluster.query('replica-1', 'SELECT pg_promote()')
    await until(() => /stray/.test(statusOf('replica-1').problem ?? ''), 'it is known for a stray')
    const decisions = 'SELECT FROM pg_db_role_setting'
    await until(async () => (await cluster.query('replica-2', decisions)).length === 1, 'others can know of it, too')
  })

  test('the primary keeps the writes, one log line reports the stray, and after its rebuild the stray serves again', async () => {
    const session = db.session()
    for (const body of ['1', '2', '3']) await settled(session.query(SAVE, [body]), 'a write')
    expect((await settled(session.query('SELECT count(*)::int AS n FROM notes'), 'a read')).rows).toEqual([{ n: 4 }])
    expect([await bodies('primary'), await bodies('replica-1')]).toEqual([['1', '2', '3', 'before'], ['before']])
    expect(warnings).toEqual([
      expect.stringMatching(/^replica-1 is a stray: .* while the primary primary kept running.*Rebuild it/),
    ])
    await cluster.rejoin('replica-1')
    await until(() => statusOf('replica-1').usable, 'it is used again')
    await save('after')
    expect(await bodies('primary')).toContain('after')
  })

  test('the stray still gets nothing when the primary restarts', async () => {
    await cluster.stop('primary')
    await until(() => !statusOf('primary').usable, 'the primary is missed')
    expect(await failure(save('too soon'))).toBeInstanceOf(Error)
    await cluster.start('primary')
    await until(() => statusOf('primary').usable, 'the primary is back')
    await save('after')
    expect([await bodies('primary'), await bodies('replica-1')]).toEqual([['after', 'before'], ['before']])
  })

  test('a process that starts now uses the server that the standby follows', async () => {
    await db.close()
    db = await open()
    await save('after')
    expect([await bodies('primary'), await bodies('replica-1')]).toEqual([['after', 'before'], ['before']])
  })

  test('a process that starts now follows the decision of the others, also if no standby follows either server', async () => {
    await db.close()
    await cluster.stop('replica-2')
    db = await open()
    await save('after')
    expect([await bodies('primary'), await bodies('replica-1')]).toEqual([['after', 'before'], ['before']])
  })

  test('nor does it get anything from a process that starts while the primary is away', async () => {
    await db.close()
    await cluster.stop('primary')
    db = await open()
    expect(await failure(save('lost'))).toMatchObject({
      code: 'TIDEMARK_NO_PRIMARY',
      message: expect.stringMatching(/replica-1 .* replica-2 knows of a newer primary/),
    })
    await cluster.start('primary')
    await until(() => statusOf('primary').usable, 'the primary is back')
    await save('after')
    expect([await bodies('primary'), await bodies('replica-1')]).toEqual([['after', 'before'], ['before']])
  })
})

test('a primary that has restarted keeps the writes if a standby follows it, and another one is promoted unseen', async () => {
  await save('before')
  await cluster.caughtUp()
  // This process does not see replica-1 from before the restart until after the promotion.
  await cluster.cut('replica-1')
  await cluster.stop('primary')
  await cluster.start('primary')
  await cluster.query('replica-1', 'SELECT pg_promote()')
  await until(() => statusOf('primary').usable, 'the primary is back')
  await cluster.heal('replica-1')
  await until(() => /stray/.test(statusOf('replica-1').problem ?? ''), 'it is known for a stray')
  await save('after')
  expect([await bodies('primary'), await bodies('replica-1')]).toEqual([['after', 'before'], ['before']])
})

test('nor does the old primary get any if it comes back after a failover, and a standby has not been moved yet', async () => {
  await save('before')
  await cluster.caughtUp()
  // This process misses the failover. The other one sees it, and leaves a decision.
  const nodes = cluster.nodes.map(name => ({ name, url: cluster.url(name, { direct: true }) }))
  const other = await openWaiting(cluster, { ...FAST, nodes, logger: { warn() {} } })
  try {
    for (const name of ['primary', 'replica-1']) await cluster.cut(name)
    await cluster.kill('primary')
    await cluster.promote('replica-1', { repoint: false })
    const isChosen = async () => (await cluster.query('replica-1', 'SELECT FROM pg_db_role_setting')).length === 1
    await until(isChosen, 'the other process has decided')
    await cluster.start('primary')
    await cluster.heal('primary')
    await until(() => statusOf('primary').usable, 'the old primary is back')
    await cluster.heal('replica-1')
    // Before replica-1 has answered, this process knows only of the old primary, and rightly writes there.
    await until(() => statusOf('replica-1').role === 'primary', 'this process has heard of the promotion')
    // Neither process may take the others back to the old primary, now or a moment later. Until it is clear, writes may fail.
    for (let i = 0; i < 20; i++) {
      for (const each of [db, other])
        await each
          .session()
          .query(SAVE, ['after'])
          .catch(() => {})
      await sleep(100)
    }
    await save('last')
    expect([await bodies('primary'), (await bodies('replica-1')).at(-1)]).toEqual([['before'], 'last'])
  } finally {
    await other.close()
  }
})

test('without a decision, and without a standby that follows either server, writes are refused until the operator decides', async () => {
  await db.close()
  await cluster.stop('replica-2')
  await cluster.query('replica-1', 'SELECT pg_promote()')
  db = await open()
  const both = /primary \(timeline 1\) and replica-1 \(timeline 2\) accept writes, and no standby follows either/
  expect(warnings).toContainEqual(expect.stringMatching(both))
  expect(await failure(save('lost'))).toMatchObject({ code: 'TIDEMARK_NO_PRIMARY', message: expect.stringMatching(both) })
  expect(() => db.usePrimary('nobody')).toThrow('no server "nobody"; the servers are primary, replica-1, replica-2')
  db.usePrimary('primary')
  await save('after')
  expect([await bodies('primary'), await bodies('replica-1')]).toEqual([['after'], []])
  // The operator's choice stays, even while that server takes no writes.
  db.usePrimary('replica-2')
  expect(await failure(save('lost'))).toMatchObject({
    message: expect.stringMatching(/replica-2 was chosen as the primary, but/),
  })
})

test('the operator decides in one process, and all other processes follow', async () => {
  await save('before')
  await cluster.caughtUp()
  await cluster.query('replica-1', 'SELECT pg_promote()')
  await until(() => /stray/.test(statusOf('replica-1').problem ?? ''), 'it is known for a stray')
  const operatorDb = await openWaiting(cluster, { ...FAST, logger: { warn() {} } })
  operatorDb.usePrimary('replica-1')
  await until(() => statusOf('replica-1').usable, 'the others follow')
  await operatorDb.close()
  await save('after')
  expect([await bodies('primary'), await bodies('replica-1')]).toEqual([['before'], ['after', 'before']])
})

test('a standby that is pointed at a stray makes it the primary', async () => {
  await save('before')
  await cluster.caughtUp()
  const [{ conninfo }] = (await cluster.query('replica-2', "SELECT current_setting('primary_conninfo') AS conninfo")) as [
    { conninfo: string },
  ]
  const follow = async (primary: string) => {
    await cluster.query('replica-2', `ALTER SYSTEM SET primary_conninfo = '${primary.replaceAll("'", "''")}'`)
    await cluster.query('replica-2', 'SELECT pg_reload_conf()')
  }
  // What it has got of the primary since the promotion, the stray has not.
  await follow('')
  await until(
    async () => (await cluster.query('replica-2', 'SELECT FROM pg_stat_wal_receiver')).length === 0,
    'it follows nobody',
  )
  await untilLeading(cluster, 'replica-1')
  await cluster.query('replica-1', 'SELECT pg_promote()')
  await until(() => /stray/.test(statusOf('replica-1').problem ?? ''), 'it is known for a stray')
  const [{ port }] = (await cluster.query<{ port: string }>('replica-1', 'SHOW port')) as [{ port: string }]
  await follow(conninfo.replace(/port=\d+/, `port=${port}`))
  await until(() => statusOf('replica-1').usable, 'it is the primary')
  await save('after')
  expect([await bodies('primary'), await bodies('replica-1')]).toEqual([['before'], ['after', 'before']])
  expect(warnings).toContain('replica-1 is the primary now, after primary')
})

describe('the primary dies, and a standby is promoted', () => {
  beforeEach(async () => {
    await killPrimary(cluster, { successor: 'replica-1' })
    await cluster.promote('replica-1')
    await until(() => statusOf('replica-1').role === 'primary' && statusOf('replica-1').usable, 'the promotion is known')
  })

  test('the old primary comes back writable, and gets nothing', async () => {
    await cluster.start('primary')
    await until(() => /old primary/.test(statusOf('primary').problem ?? ''), 'it is known for an old one')
    await save('after')
    expect([await bodies('primary'), await bodies('replica-1')]).toEqual([[], ['after']])
  })

  test('the same, but the new primary is down and the process has just started: writes that would be lost are refused', async () => {
    await db.close()
    await cluster.start('primary')
    await cluster.stop('replica-1')
    db = await open()
    expect(await failure(save('lost'))).toMatchObject({
      code: 'TIDEMARK_NO_PRIMARY',
      message: expect.stringMatching(/^no server is used as the primary.* replica-2 knows of a newer primary.*would be lost/),
    })
    expect(await bodies('primary')).toEqual([])
    await cluster.start('replica-1')
    await until(() => statusOf('replica-1').usable, 'the new primary is back')
    await save('after')
    expect(await bodies('replica-1')).toEqual(['after'])
  })
})

test('two failovers in a row, and the second new primary never followed the first: the writes in between are reported as lost', async () => {
  await save('before')
  await cluster.caughtUp()
  await cluster.kill('primary')
  // Both begin history 2, at the same place.
  await cluster.promote('replica-1', { repoint: false })
  await until(() => statusOf('replica-1').usable && statusOf('replica-1').role === 'primary', 'the first is known')
  const session = db.session()
  await settled(session.query(SAVE, ['lost']), 'a write')
  const token = session.token()
  await cluster.kill('replica-1')
  await cluster.promote('replica-2', { repoint: false })
  await until(() => statusOf('replica-2').usable && statusOf('replica-2').role === 'primary', 'the second is known')
  // Its log grows beyond the position of the other server.
  for (let i = 0; i < 5; i++) await save('x'.repeat(10_000))
  const started = await open()
  for (const each of [db, started]) {
    const reader = each.session(token)
    const read = () => settled(reader.query<{ n: number }>("SELECT count(*)::int AS n FROM notes WHERE body = 'lost'"), 'a read')
    expect([(await read()).rows, reader.lastOutcome!.possiblyLost]).toEqual([[{ n: 0 }], true])
    await read()
    expect(reader.lastOutcome!.possiblyLost).toBe(false)
  }
  await started.close()
})

test('one server is promoted to timeline 2, rebuilt, and promoted to timeline 2 again: the writes in between are reported as lost', async () => {
  const promote = () => cluster.query('replica-1', 'SELECT pg_promote()')
  const isBack = () => until(() => statusOf('replica-1').usable, 'the server is used')
  const unseen = async (change: () => Promise<unknown>) => {
    await cluster.cut('replica-1')
    await until(() => !statusOf('replica-1').usable, 'the server is missed')
    await change()
    await cluster.heal('replica-1')
    await isBack()
    // Its log grows beyond the position of the first write.
    await cluster.query('replica-1', 'SELECT pg_switch_wal()')
    for (let i = 0; i < 5; i++) await save('later')
  }
  await db.close()
  await promote()
  // With a single server there is no choice, and so no stored decision that a rebuild would remove.
  db = await openWaiting(cluster, { ...FAST, nodes: [{ name: 'replica-1', url: cluster.url('replica-1') }] })
  const writeAndRead = async (body: string, change: () => Promise<unknown>) => {
    const session = db.session()
    await settled(session.query(SAVE, [body]), 'a write')
    await unseen(change)
    const { rows } = await settled(session.query('SELECT body FROM notes WHERE body = $1', [body]), 'a read')
    return [rows.length, session.lastOutcome!.possiblyLost]
  }
  expect(await writeAndRead('kept', () => cluster.restart('replica-1'))).toEqual([1, false])
  expect(await writeAndRead('lost', () => cluster.rejoin('replica-1').then(promote))).toEqual([0, true])
  const [{ file }] = await cluster.query('replica-1', 'SELECT pg_walfile_name(pg_current_wal_lsn()) AS file')
  expect(file).toMatch(/^00000002/)
})
