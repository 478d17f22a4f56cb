/** The application and the reports share the one replica. The last test promotes it. */
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import type { Tidemark } from '../../../src/engines/postgres/index.ts'
import { newId, REPLICA, type Servers } from '../../orm/servers.ts'
import { DRIVERS, type Row } from '../../rules/table/drivers.ts'
import { type RequestOptions, Site } from '../../rules/table/site.ts'
import { portOf, until } from '../../support/database.ts'
import { PATIENCE_MS } from '../../support/patience.ts'
import { whilePaused } from '../../support/replicas.ts'
import { runGuide } from './guide.ts'

const GUIDES_REPORT = 'SELECT count(*) FROM photos'
const NOT_SERVED = { code: 'TIDEMARK_NOT_SERVED' }
const REFUSED = { code: expect.stringMatching(/^TIDEMARK_(NOT_SERVED|NO_PRIMARY)$/) }
const PORT = { postgres: 'inet_server_port()', mysql: '@@port' }
const CHANGES = {
  postgres: {},
  mysql: { 'authority: async () => undefined': 'primary', 'pool.query': 'pool.promise().query' },
}
const CLIENTS: Record<string, RequestOptions> = {
  'a visitor': {},
  'a user without a token': { headers: { 'x-user': 'ann' } },
  'a bearer client': { headers: { authorization: 'Bearer ann' } },
}

export function testReports(servers: Servers): void {
  const { engine } = servers
  const driver = DRIVERS[engine]
  const onReplica = () => [{ port: portOf(servers.cluster.url(REPLICA, { direct: true })) }]

  beforeAll(async () => {
    await servers.cluster.resume(REPLICA)
    await servers.cluster.caughtUp()
  })

  async function open(budget = { '5_000': String(PATIENCE_MS) }) {
    const process = { env: { REPORTS_URL: servers.cluster.url(REPLICA) } }
    const db = await runGuide<Tidemark>(servers, 'one pool for all replicas', { result: 'db' })
    const run = { names: { process }, changes: { ...CHANGES[engine], ...budget }, result: 'reports' }
    const reports = await runGuide<Tidemark>(servers, 'REPORTS_URL', run)
    const site = await Site.open(db, { user: ({ headers }) => headers['x-user']?.toString() })
    onTestFinished(() => site.close())

    async function report(text: string): Promise<Row[]> {
      const changes = { ...CHANGES[engine], [GUIDES_REPORT]: text }
      return driver.rowsIn(await runGuide(servers, GUIDES_REPORT, { names: { db, reports }, changes, result: 'report' }))
    }

    /** Adds a photo, and looks for it in a report of the same request. */
    async function writeAndReport(): Promise<Row[]> {
      const id = newId()
      await driver.query(db.primary.pool, `INSERT INTO photos VALUES (${id})`)
      return report(`SELECT ${PORT[engine]} AS port FROM photos WHERE id = ${id}`)
    }

    const request = <T>(work: () => Promise<T>, options: RequestOptions = {}) => site.request(new Map(), work, options)
    return { reports, report, writeAndReport, request }
  }

  test("a report sees the request's write on the replica, also on its first run", async () => {
    const { report, writeAndReport, request } = await open()

    for (const [name, client] of Object.entries(CLIENTS)) {
      expect(await request(writeAndReport, { ...client, method: 'POST' }), name).toEqual(onReplica())
      expect(await request(() => report(GUIDES_REPORT), client), name).toHaveLength(1)
    }
    expect(await report(GUIDES_REPORT), 'outside a request').toHaveLength(1)
  })

  test('the replica runs a volatile function, and a write reaches the primary only on MySQL', async () => {
    const { report, request } = await open()

    expect(await request(() => report(`SELECT ${PORT[engine]} AS port WHERE report() IS NOT NULL`))).toEqual(onReplica())

    await request(() => report('INSERT INTO photos VALUES (0)')).catch(() => {})
    const written = await servers.cluster.query('primary', 'SELECT id FROM photos WHERE id = 0')
    expect(written).toHaveLength(engine === 'mysql' ? 1 : 0)
  })

  test('a report fails if the write does not arrive', async () => {
    const { writeAndReport, request } = await open({ '5_000': '50' })

    const report = whilePaused(servers.cluster, () => request(writeAndReport, { method: 'POST' }))

    await expect(report).rejects.toMatchObject(NOT_SERVED)
  })

  test('a report fails while its replica is down', async () => {
    const { report, request } = await open()
    await request(() => report(GUIDES_REPORT))

    await servers.cluster.kill(REPLICA)
    onTestFinished(() => servers.cluster.start(REPLICA))

    await expect(request(() => report(GUIDES_REPORT))).rejects.toMatchObject(NOT_SERVED)
  })

  test('no report runs on its replica once that is the primary', async () => {
    const { reports, report } = await open()
    await report(GUIDES_REPORT)

    await servers.cluster.promote(REPLICA)
    await until(() => reports.status().every(({ role }) => role === 'primary'), 'the promotion is noticed')

    for (const text of [GUIDES_REPORT, 'SELECT report()', 'SELECT * FROM notes']) {
      await expect(report(text), text).rejects.toMatchObject(REFUSED)
    }
  })
}
