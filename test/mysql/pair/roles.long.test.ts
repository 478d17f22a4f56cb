/** Which server takes the writes when two replicate from each other, and when they only seem to. */
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import type { Tidemark, TidemarkConfig } from '../../../src/engines/mysql/index.ts'
import { portOf, until, withPort } from '../../support/database.ts'
import { describeEachFlavor, MYSQL_START_MS } from '../../support/mysql-flavors.ts'
import { tcpProxy } from '../../support/tcp-proxy.ts'
import { nodeOf, open, runAll, scalar, untilPrimary } from '../open-database.ts'
import { statusOf } from '../status-of.ts'
import { untilPolled } from '../until-polled.ts'
import { A, B, MODEST_USER, READ, Servers, THIRD, USER, WRITE } from './servers.ts'

let servers: Servers
let ids = 0

/** A new process. */
const opened = async (config?: TidemarkConfig, user = USER) => (await open(servers.cluster, config, user)).db

async function openedIdle(config?: TidemarkConfig): Promise<Tidemark> {
  const db = await opened({ idleAfterMs: 1, ...config })
  await until(() => db.status().every(({ ageMs }) => ageMs > 200), 'the process is idle')
  return db
}

/** A new process without a configured primary. */
function openedWithNodes(): Promise<Tidemark> {
  const nodes = servers.cluster.nodes.map(node => nodeOf(servers.cluster, node, USER))
  return opened({ primary: undefined, replicas: undefined, nodes })
}

/** The server that takes a write of the process, or `'none'`. */
async function writerOf(db: Tidemark): Promise<string | undefined> {
  await untilPolled(db)
  const [session, id] = [db.session(), ++ids]
  const isWritten = await session.query(WRITE, [id]).then(Boolean, () => false)
  return isWritten ? servers.nodeAt(await scalar(session, READ, [id])) : 'none'
}

/** Reads the last row until each of `replicas` has served it. Only concurrent reads are sure to spread over the replicas. */
async function untilReadOn(replicas: readonly string[], db: Tidemark, token: string): Promise<void> {
  const served = new Set<string | undefined>()
  const read = async () => {
    const session = db.session(token)
    expect(await scalar(session, READ, [ids])).toBeDefined()
    served.add(session.lastOutcome?.node)
  }
  const haveServed = async () => (await Promise.all([read(), read(), read()])) && replicas.every(node => served.has(node))
  await until(haveServed, `${replicas.join(' and ')} serve`)
}

/** Switches over to `B` for the length of one test. */
async function switchToB(): Promise<void> {
  await servers.switchOver(A, B)
  onTestFinished(() => servers.switchOver(B, A))
}

describeEachFlavor('two servers that replicate from each other, and a third replica', flavor => {
  beforeAll(async () => {
    servers = await Servers.start(flavor, 2)
    await servers.pair()
  }, MYSQL_START_MS)
  afterAll(() => servers?.cluster.close())

  test('writes follow a switchover and the switch back, and the other servers serve their authors', async () => {
    const running = [await opened(), await openedWithNodes()]
    const author = running[0]!.session()
    await author.query(WRITE, [++ids])

    for (const [from, to] of [
      [A, B],
      [B, A],
    ] as const) {
      const earlier = ids
      await servers.switchOver(from, to)
      for (const db of [...running, await opened(), await openedWithNodes()]) expect(await writerOf(db)).toBe(to)
      await expect.poll(() => statusOf(servers.cluster)).toMatchObject({ primary: to, findings: [] })

      expect(servers.nodeAt(await scalar(author, READ, [earlier]))).toBe(from)
      expect(author.lastOutcome?.possiblyLost).toBe(false)
      await author.query(WRITE, [++ids])
      await untilReadOn([from, THIRD], running[0]!, author.token())
    }
  })

  test('an idle process, and one whose monitor alone sees the sources, follow a switchover', async () => {
    const idle = await openedIdle()
    const modest = await opened({ monitor: { user: USER } }, MODEST_USER)
    await switchToB()

    await idle.session().query(WRITE, [++ids])
    expect(await writerOf(modest)).toBe(B)
  })

  test('a process that could not reach the passive server, and was idle afterwards, follows a switchover', async () => {
    const port = portOf(servers.cluster.url(B))
    const link = await tcpProxy(port)
    onTestFinished(() => link.close())
    link.onRequest = () => link.cut()
    const passive = { name: B, url: withPort(nodeOf(servers.cluster, B, USER).url, link.port) }
    const idle = await openedIdle({ replicas: [passive] })
    await switchToB()
    link.onRequest = undefined

    await expect.poll(() => writerOf(idle)).toBe(B)
  })

  test('while both are read-only, neither is the primary', async () => {
    const db = await opened()
    await servers.setReadOnly(A, 'ON')
    onTestFinished(() => servers.setReadOnly(A, 'OFF'))

    // Root could write on a read-only MariaDB server.
    for (const each of [db, (await open(servers.cluster)).db]) expect(await writerOf(each)).toBe('none')
    const { primary, findings } = await statusOf(servers.cluster)
    expect(primary).toBeUndefined()
    expect(findings.filter(finding => finding.includes('set read_only = OFF on one of the two'))).toHaveLength(2)
  })

  test('while both are writable, the configured primary is the primary, and without one a process keeps its own', async () => {
    await switchToB()
    const [configured, withNodes] = [await opened(), await openedWithNodes()]
    await servers.setReadOnly(A, 'OFF')
    onTestFinished(() => servers.setReadOnly(A, 'ON'))

    expect(await writerOf(withNodes)).toBe(B)
    await servers.untilApplied(B, A)
    expect(await writerOf(configured)).toBe(A)
    expect(await writerOf(await openedWithNodes())).toBe('none')
    expect(await writerOf(await opened())).toBe(A)
    await servers.untilApplied(A, B)
    const { findings } = await statusOf(servers.cluster)
    expect(findings.filter(finding => finding.includes('set read_only = ON on the passive server only'))).toHaveLength(2)
  })

  test('if both are always writable, a backup with read_only moves no running process, and afterwards all agree', async () => {
    await servers.setReadOnly(B, 'OFF')
    onTestFinished(() => servers.switchOver(B, A))
    const running = await opened()
    expect(await writerOf(running)).toBe(A)

    await servers.setReadOnly(A, 'ON')
    expect(await writerOf(running)).toBe('none')
    expect(servers.nodeAt(await scalar(running.session(), READ, [ids - 1], { guarantee: 'latest' }))).toBe(A)
    const startedMeanwhile = await opened()
    expect(await writerOf(startedMeanwhile)).toBe(B)
    expect(await scalar(running.session(), READ, [ids], { guarantee: 'latest' }).catch(() => 'fails')).toBeDefined()

    await servers.untilApplied(B, A)
    await servers.setReadOnly(A, 'OFF')
    for (const db of [running, startedMeanwhile, await opened()]) expect(await writerOf(db)).toBe(A)
  })

  test('if both are always writable, a backup that stops the passive server’s replication moves no process', async () => {
    await servers.setReadOnly(B, 'OFF')
    const running = await opened()
    await servers.cluster.query(B, 'STOP REPLICA')
    onTestFinished(() => runAll(servers.cluster, B, 'SET GLOBAL read_only = ON', 'START REPLICA'))

    expect(await writerOf(running)).toBe(A)
    expect(await writerOf(await opened())).toBe(A)
  })

  test('an authority overrules the pair', async () => {
    let named = A
    const db = await opened({ authority: async () => named })
    await servers.setReadOnly(B, 'OFF')
    onTestFinished(() => servers.switchOver(B, A))
    named = B
    await untilPrimary(db, B)

    expect(await writerOf(db)).toBe(B)
    expect(db.status().find(({ node }) => node === A)).toMatchObject({ role: 'replica', usable: true })
  })

  test('the third replica gets no writes, even as the only writable server or after a promotion by mistake', async () => {
    const db = await opened()
    await servers.setReadOnly(THIRD, 'OFF')
    onTestFinished(() => runAll(servers.cluster, THIRD, 'SET GLOBAL read_only = ON', 'START REPLICA'))
    await servers.setReadOnly(A, 'ON')
    for (const each of [db, await opened()]) expect(await writerOf(each)).toBe('none')

    await switchToB()
    expect(await writerOf(db)).toBe(B)
    await servers.cluster.query(THIRD, 'STOP REPLICA')
    for (const each of [db, await opened()]) expect(await writerOf(each)).toBe(B)
  })

  test('a passive server whose replication is stopped neither ends the writes nor passes for the primary', async () => {
    await switchToB()
    const db = await opened()
    await servers.cluster.query(A, 'STOP REPLICA')
    onTestFinished(() => runAll(servers.cluster, A, 'START REPLICA'))

    expect(await writerOf(db)).toBe(B)
    const late = await opened()
    expect(await writerOf(late)).toBe('none')
    await expect(late.session().query(READ, [ids], { guarantee: 'latest' })).rejects.toThrow()
    expect((await statusOf(servers.cluster)).findings.join()).not.toContain('after the maintenance')
  })

  test('the active server is an ordinary replica once its source is promoted', async () => {
    await servers.switchOver(A, B)
    const db = await opened()
    await runAll(servers.cluster, A, 'STOP REPLICA', 'SET GLOBAL read_only = OFF')
    onTestFinished(async () => {
      await servers.setReadOnly(B, 'ON')
      await servers.cluster.query(A, 'START REPLICA')
    })

    for (const each of [db, await opened()]) expect(await writerOf(each)).toBe(A)
  })

  test('the death of the passive server ends no writes, and STOP REPLICA lets new processes write', async () => {
    await servers.switchOver(A, B)
    const db = await opened()
    await servers.cluster.kill(A)

    expect(await writerOf(db)).toBe(B)
    const late = await opened()
    expect(await writerOf(late)).toBe('none')
    expect((await statusOf(servers.cluster, [A, B])).findings).toContainEqual(expect.stringContaining('run STOP REPLICA on it'))

    await servers.cluster.query(B, 'STOP REPLICA')
    for (const each of [db, late]) expect(await writerOf(each)).toBe(B)
  })
})

describeEachFlavor('a writable server that replicates', flavor => {
  beforeAll(async () => {
    servers = await Servers.start(flavor, 1)
  }, MYSQL_START_MS)
  afterAll(() => servers?.cluster.close())

  async function expectNoWritesOnB(running: Tidemark, writer: string): Promise<void> {
    for (const db of [running, await opened(), await openedWithNodes()]) expect(await writerOf(db)).toBe(writer)
    expect(await servers.cluster.query(B, 'SELECT id FROM t WHERE port = @@port')).toEqual([])
  }

  test('gets no writes as an ordinary replica, whether its source is writable, read-only or down', async () => {
    const db = await opened()
    await servers.setReadOnly(B, 'OFF')
    await expectNoWritesOnB(db, A)

    await servers.setReadOnly(A, 'ON')
    await expectNoWritesOnB(db, 'none')
    expect(await scalar(db.session(), 'SELECT 1 FROM t', [], { guarantee: 'latest' })).toBe(1)

    await servers.cluster.kill(A)
    await expectNoWritesOnB(db, 'none')
  })

  test('takes over from the dead active server of its pair only after STOP REPLICA', async () => {
    await servers.setReadOnly(B, 'ON')
    await servers.cluster.start(A)
    await servers.pair()
    const [db, idle] = [await opened(), await openedIdle()]
    // The last that the process hears of the pair is that the source is read-only, and replicates from this server.
    await servers.setReadOnly(A, 'ON')
    await untilPolled(db)
    await servers.cluster.kill(A)
    await servers.setReadOnly(B, 'OFF')
    await expectNoWritesOnB(db, 'none')

    await servers.cluster.query(B, 'STOP REPLICA')
    for (const each of [db, await opened()]) expect(await writerOf(each)).toBe(B)

    // To a process that has slept through all this, the channels now look like those of a backup on the passive server.
    await servers.cluster.start(A)
    await servers.cluster.query(A, 'START REPLICA')
    await servers.untilApplied(B, A)
    for (const each of [idle, db]) expect(await writerOf(each)).toBe(B)
  })
})

describeEachFlavor('a primary in maintenance, with a stopped channel to its writable follower', flavor => {
  beforeAll(async () => {
    servers = await Servers.start(flavor, 1)
    await servers.pair()
    await servers.cluster.query(B, 'STOP REPLICA')
    await servers.switchOver(A, B)
    await servers.setReadOnly(A, 'OFF')
  }, MYSQL_START_MS)
  afterAll(() => servers?.cluster.close())

  test('serves the latest rows until the follower takes a write', async () => {
    const { cluster } = servers
    const config = { primary: nodeOf(cluster, B, USER), replicas: [nodeOf(cluster, A, USER)] }
    const readLatest = (db: Tidemark) =>
      scalar(db.session(), READ, [ids], { guarantee: 'latest' }).then(port => servers.nodeAt(port))
    const running = await opened(config)
    expect(await writerOf(running)).toBe(B)

    await servers.setReadOnly(B, 'ON')
    await untilPolled(running)
    const processes = [await opened({ ...config, pollIntervalMs: 600_000 }), await opened(config), running]
    for (const db of processes) expect(await readLatest(db)).toBe(B)
    expect((await statusOf(cluster)).findings.join()).toContain('after the maintenance')

    await cluster.query(A, WRITE, [++ids])
    for (const db of processes) expect(await readLatest(db).catch(() => 'fails')).toBeOneOf([A, 'fails'])
    expect((await statusOf(cluster)).findings.join()).not.toContain('after the maintenance')
  })
})
