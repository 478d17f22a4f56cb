/** Patroni moves the primary, and Tidemark follows it: asked by its REST API, and by the address of an HAProxy that checks it. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { type Tidemark, tidemark } from '../../src/engines/postgres/index.ts'
import { portOf, SECRET, until, withPort } from '../support/database.ts'
import { type HaProxy, haproxyMissing, startHaProxy } from '../support/haproxy.ts'
import { type NodeName, type PatroniCluster, patroniMissing, runQuery, startPatroni } from '../support/patroni.ts'
import { Application, TABLE } from './application.ts'

const missing = patroniMissing ?? haproxyMissing
if (missing !== undefined) console.warn(`test/patroni/authority.long.test.ts: ${missing}`)

const FAILOVER_MS = 60_000
const TIMEOUT_MS = 120_000

/** One of the two ways to ask. */
interface Follower {
  readonly way: string
  readonly db: Tidemark
  readonly application: Application
}

describe.skipIf(missing !== undefined)(`with Patroni and HAProxy${missing === undefined ? '' : ` (${missing})`}`, () => {
  let patroni: PatroniCluster
  let haproxy: HaProxy
  const followers: Follower[] = []

  beforeAll(async () => {
    patroni = await startPatroni()
    await runQuery(patroni.url(await patroni.leader()), TABLE)
    const backends = patroni.nodes.map(node => ({ postgres: portOf(patroni.url(node)), api: portOf(patroni.apiUrl(node)) }))
    haproxy = await startHaProxy(backends)
    const authorities = {
      'REST API': patroni.nodes.map(node => patroni.apiUrl(node)),
      HAProxy: withPort(patroni.url('node-1'), haproxy.port),
    }
    for (const [way, authority] of Object.entries(authorities)) {
      // Named otherwise than Patroni names them.
      const nodes = patroni.nodes.map(node => ({ name: nameOf(node), url: patroni.url(node) }))
      const db = await tidemark({
        guarantee: 'read-your-writes',
        waitForCatalog: true,
        nodes,
        authority,
        secret: SECRET,
        pollIntervalMs: 50,
        logger: { warn: () => {} },
      })
      await until(() => db.authority?.primary !== undefined, `${way} has answered`)
      const application = new Application(db)
      application.lastId = followers.length * 1_000_000
      followers.push({ way, db, application })
    }
  }, TIMEOUT_MS)
  afterAll(async () => {
    for (const { application, db } of followers) {
      await application.stop()
      await db.close()
    }
    await haproxy?.close()
    await patroni?.close()
  }, TIMEOUT_MS)

  const nameOf = (node: NodeName) => `server ${node.at(-1)}`
  const primaryOf = (db: Tidemark) => db.status().find(({ role, usable }) => role === 'primary' && usable)?.node
  const goOn = () => Promise.all(followers.map(({ application }) => application.goesOn()))

  async function expectWritesOnlyAt(node: NodeName): Promise<void> {
    const before = followers.map(({ application }) => application.acknowledged.length)
    await goOn()
    for (const [i, { application }] of followers.entries()) {
      const ports = new Set(application.acknowledged.slice(before[i]).map(({ note }) => note.port))
      expect([...ports]).toEqual([portOf(patroni.url(node))])
      expect(application.broken).toEqual([])
    }
  }

  async function follow(node: NodeName, what: string): Promise<void> {
    const from = followers.map(({ application }) => application.acknowledged.length - 1)
    const areThere = () => followers.every(({ db }) => primaryOf(db) === nameOf(node))
    await until(areThere, `${node} is followed`, FAILOVER_MS)
    await expectWritesOnlyAt(node)
    for (const [i, { way, application }] of followers.entries()) {
      console.info(`${what}, by ${way}: ${Math.round(application.longestGap(from[i]!))} ms without writes`)
    }
  }

  test('a switchover is followed', { timeout: TIMEOUT_MS }, async () => {
    const old = await patroni.leader()
    const candidate = patroni.nodes.find(node => node !== old)!
    await expectWritesOnlyAt(old)
    await patroni.switchover(old, candidate)
    await follow(candidate, 'switchover')
  })

  test('a failover is followed', { timeout: TIMEOUT_MS }, async () => {
    // A primary that dies before any standby has followed it leaves no trace: the next promotion would begin a history of the same number.
    await until(() => patroni.isWhole(), 'both standbys follow the leader', FAILOVER_MS)
    const old = await patroni.leader()
    await patroni.kill(old)
    const hasMoved = async () => (await patroni.leader().catch(() => old)) !== old
    await until(hasMoved, 'Patroni has a new leader', FAILOVER_MS)
    await follow(await patroni.leader(), 'failover')
    patroni.start(old)
    const isWhole = ({ db }: Follower) =>
      db.status().every(({ usable }) => usable) && new Set(db.status().map(({ timeline }) => timeline)).size === 1
    await until(async () => followers.every(isWhole) && (await patroni.isWhole()), `${old} has rejoined`, FAILOVER_MS)
  })

  test('a standby is promoted without Patroni, and another one follows it: it gets nothing, with either kind of authority', {
    timeout: TIMEOUT_MS,
  }, async () => {
    const leader = await patroni.leader()
    const [stray, other] = patroni.nodes.filter(node => node !== leader) as [NodeName, NodeName]
    // Patroni would mend it.
    await patroni.abandon(stray)
    await patroni.abandon(other)
    const upstream = `host=127.0.0.1 port=${portOf(patroni.url(stray))} user=postgres`
    await runQuery(patroni.url(other), `ALTER SYSTEM SET primary_conninfo = '${upstream}'`)
    await runQuery(patroni.url(other), "ALTER SYSTEM SET primary_slot_name = ''")
    await runQuery(patroni.url(other), 'SELECT pg_reload_conf()')
    const streams = "SELECT 1 FROM pg_stat_replication WHERE state = 'streaming'"
    await until(async () => (await runQuery(patroni.url(stray), streams)).length === 1, `${other} follows ${stray}`, FAILOVER_MS)
    await runQuery(patroni.url(stray), 'SELECT pg_promote()')
    const timelineOf = (db: Tidemark, node: NodeName) => db.status().find(status => status.node === nameOf(node))!.timeline
    const isFollowed = ({ db }: Follower) =>
      timelineOf(db, stray)! > timelineOf(db, leader)! && timelineOf(db, other) === timelineOf(db, stray)
    await until(() => followers.every(isFollowed), 'a standby follows the stray', FAILOVER_MS)
    await expectWritesOnlyAt(leader)
  })
})
