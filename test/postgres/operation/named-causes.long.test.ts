/** An environment that defeats Tidemark gets one line with the remedy, and a healthy one gets none. */

import { execFile } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { promisify } from 'node:util'
import express from 'express'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { isBalancingPgpool } from '../../../src/engines/postgres/connections/identify/pgpool.ts'
import { Tidemark, tidemark } from '../../../src/engines/postgres/index.ts'
import { grantsFor } from '../../../src/engines/postgres/server/grants/grants.ts'
import { readYourWrites } from '../../../src/http/express.ts'
import { startProxy } from '../../../src/proxy/in-process.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { freePort } from '../../../src/testing/network/free-port.ts'
import { DIST } from '../../support/build-once.ts'
import { warm, withPort } from '../../support/database.ts'
import { partsOf } from '../../support/inside.ts'
import { CREATE_APP, onClient, PATIENT } from '../../support/objects-page.ts'
import { BEYOND_PATIENCE_MS, PATIENCE_MS } from '../../support/patience.ts'
import { pgBouncerMissing, startPgBouncer } from '../../support/pgbouncer.ts'
import { pgpoolMissing, startPgpool } from '../../support/pgpool.ts'
import { statusFindings } from '../../support/status-findings.ts'

let cluster: Cluster

beforeAll(async () => {
  const settings = { logging_collector: 'on', log_rotation_age: '0', shared_preload_libraries: 'pg_stat_statements' }
  cluster = await startCluster({ replicas: 1, settings })
  await cluster.query(
    'primary',
    `${CREATE_APP}; ${grantsFor(['app'])} CREATE EXTENSION pg_stat_statements;
     CREATE TABLE photos (author text); GRANT ALL ON photos TO app; GRANT CREATE ON SCHEMA public TO app`,
  )
  await cluster.caughtUp()
})
afterAll(() => cluster?.close())

const asApp = (url: string) => Object.assign(new URL(url), { username: 'app', password: 'app' }).href

/** The errors that the primary has logged so far. */
async function serverErrors(): Promise<string[]> {
  const marker = randomUUID()
  await cluster.query('primary', `DO $$ BEGIN RAISE WARNING '${marker}'; END $$`)
  const log = async () =>
    (await cluster.query<{ log: string }>('primary', 'SELECT pg_read_file(pg_current_logfile()) AS log'))[0]!.log
  await expect.poll(log).toContain(marker)
  return (await log()).match(/ERROR: .*/g) ?? []
}

async function behindPgBouncer(url: string): Promise<string> {
  const pooler = await startPgBouncer(url)
  onTestFinished(() => pooler.close())
  return pooler.url
}

test.for(['direct', 'behind PgBouncer'])(
  "the README's setup gets no such warning and logs no server error: %s",
  async (way, { skip }) => {
    skip(way !== 'direct' && pgBouncerMissing !== undefined, pgBouncerMissing)
    const urls = await Promise.all(cluster.urls.map(asApp).map(url => (way === 'direct' ? url : behindPgBouncer(url))))
    const errors = await serverErrors()
    const log: string[] = []
    await using db = await tidemark({ ...PATIENT, primary: urls[0], replicas: urls[1], logger: { warn: line => log.push(line) } })

    const app = express().use(readYourWrites(db))
    app.post('/', async (_, res) => res.json((await db.pool.query("INSERT INTO photos VALUES ('ada')")).rowCount))
    await using server = app.listen(0, '127.0.0.1')
    await once(server, 'listening')
    const response = await fetch(`http://127.0.0.1:${(server.address() as AddressInfo).port}`, { method: 'POST' })
    expect(await response.json()).toBe(1)
    await warm(db, 'SELECT * FROM photos')

    // The startup probes are ahead in this queue.
    for (const node of partsOf(db).core.nodes) await node.queryBehindMonitor('SELECT 1')
    const findings = await statusFindings(urls, [db])
    expect(await serverErrors()).toEqual(errors)

    db.canary({ everyMs: 100, timeoutMs: PATIENCE_MS, table: `canary_${randomUUID().slice(0, 8)}` })
    await expect.poll(() => db.stats().canary.primary?.reads).toBeGreaterThan(0)
    expect([...log, findings].join('\n')).not.toMatch(/pgpool|collation|parser|publication|canary|query cache|attach/i)
  },
)

test('the probe for pgpool-II does not fill pg_stat_statements, and respects a revoked pg_locks', async () => {
  const probe = () => onClient(asApp(cluster.url('primary')), isBalancingPgpool)
  const errors = await serverErrors()
  expect(await probe()).toBe(false)
  expect(await cluster.query('primary', "SELECT FROM pg_stat_statements WHERE query LIKE 'WITH tidemark%'")).toEqual([])

  await cluster.query('primary', 'REVOKE SELECT ON pg_locks FROM PUBLIC')
  onTestFinished(async () => void (await cluster.query('primary', 'GRANT SELECT ON pg_locks TO PUBLIC')))
  expect(await probe()).toBe(false)
  expect(await serverErrors()).toEqual(errors)
})

describe.skipIf(pgpoolMissing)('pgpool-II as the primary', () => {
  const WARNING = /is a pgpool-II that balances reads.*load_balance_mode = off/

  test('is refused by the library and the proxy, and reported by status, although few connections reach the standby', async () => {
    await using pgpool = await startPgpool(cluster.urls, { backend_weight0: 1_000 })
    const servers = { primary: pgpool.url, replicas: cluster.url('replica-1') }
    const logger = { warn() {} }

    await expect(tidemark({ ...PATIENT, ...servers, logger })).rejects.toThrow(WARNING)
    await expect(startProxy({ ...servers, logger })).rejects.toThrow(WARNING)
    await using db = await tidemark({ ...PATIENT, ...servers, primary: cluster.url('primary'), logger })
    expect(await statusFindings(Object.values(servers), [db])).toMatch(WARNING)
  })

  test('takes no statement if it is found after the start', async () => {
    await using pgpool = await startPgpool(cluster.urls, { backend_weight0: 0 })
    await using db = await tidemark({ ...PATIENT, nodes: cluster.url('replica-1'), logger: { warn() {} } })
    await db.addNode(pgpool.url)

    expect(db.status()[1]).toMatchObject({ usable: false, problem: expect.stringMatching(WARNING) })
    await expect(db.session().query("INSERT INTO photos VALUES ('pgpool')")).rejects.toThrow(/pgpool/)
  })

  test('takes no statement if it was down at the start, and a statement reaches it before a poll does', async () => {
    const port = await freePort()
    const primary = withPort(cluster.url('primary'), port)
    await using db = Tidemark.open({
      ...PATIENT,
      primary,
      replicas: cluster.url('replica-1'),
      pollIntervalMs: BEYOND_PATIENCE_MS,
      logger: { warn() {} },
    })
    await db.eventual.query('SELECT 1')
    await using _pgpool = await startPgpool(cluster.urls, { port, backend_weight0: 0 })

    await expect(db.session().query("INSERT INTO photos VALUES ('early')")).rejects.toThrow(/pgpool/)
    expect(await cluster.query('primary', "SELECT FROM photos WHERE author = 'early'")).toEqual([])
  })

  test.for([
    [{ backend_weight0: 0, write_function_list: 'nextval,setval' }, true],
    [{ backend_weight0: 0, relcache_query_target: 'load_balance_node' }, true],
    [{ backend_weight0: 0, relcache_query_target: 'load_balance_node', read_only_function_list: 'count' }, true],
    [{ statement_level_load_balance: 'on', relcache_query_target: 'load_balance_node' }, true],
    [{ backend_weight1: 0 }, false],
    [{ load_balance_mode: 'off' }, false],
  ] as const)('with %o counts as balancing: %s', async ([settings, expected]) => {
    await using pgpool = await startPgpool(cluster.urls, settings)
    // From the second time on, pgpool has cached its lookups. It may also choose another server each time.
    for (let round = 0; round < 12; round++) expect(await onClient(pgpool.url, isBalancingPgpool)).toBe(expected)
  })
})

describe('a process with too little memory for the parser', () => {
  const CAUSE = /the SQL parser could not be loaded \(.+\).*--disable-wasm-trap-handler/

  /** Runs `code` with the entry point as `entry`, and resolves to the lines that it prints. */
  async function run(entry: string, code: string): Promise<string[]> {
    const program = `import * as entry from ${JSON.stringify(join(DIST, entry))}
      const [primary, replicas] = ${JSON.stringify(cluster.urls)}
      ${code}`
    const { stdout } = await promisify(execFile)(process.execPath, [
      '--wasm-max-mem-pages=16',
      '--input-type=module',
      '-e',
      program,
    ])
    return stdout.trim().split('\n')
  }

  test.for(['read-your-writes', 'commit-wait'])('works on the primary, and logs why: %s', async guarantee => {
    const lines = await run(
      'engines/postgres/index.js',
      `const config = ${JSON.stringify({ ...PATIENT, guarantee })}
      const db = await entry.tidemark({ ...config, primary, replicas, logger: { warn: console.log } })
      const { rows } = await db.session().run(async () => {
        const client = await db.pool.connect()
        for (const end of ['COMMIT', 'ROLLBACK']) {
          for (const text of ['BEGIN', "INSERT INTO photos VALUES ('${guarantee}')", end]) await client.query(text)
        }
        client.release()
        return db.pool.query("SELECT pg_is_in_recovery() AS replica FROM photos WHERE author = '${guarantee}'")
      })
      await db.close()
      console.log(JSON.stringify(rows))`,
    )
    expect(lines.filter(line => line.includes('parser'))).toEqual([expect.stringMatching(CAUSE)])
    expect(lines).toContain('[{"replica":false}]')
  })

  test('starts no proxy, which must parse its own commands', async () => {
    const lines = await run(
      'proxy/in-process.js',
      'await entry.startProxy({ primary }).catch(error => console.log(error.message))',
    )
    expect(lines).toEqual([expect.stringMatching(CAUSE)])
  })
})
