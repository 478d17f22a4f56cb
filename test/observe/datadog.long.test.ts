/** The real dd-trace reports each statement of the application in its request's trace, and no trace of Tidemark's own. */
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import type { DatadogApplication } from '../../proof/environments/datadog-application.ts'
import { BARE } from '../../proof/environments/environments.ts'
import { startApplication } from '../../proof/environments/start-application.ts'
import { type Cluster, startCluster, startMysqlCluster } from '../../src/testing/index.ts'
import { INSTALL_TIMEOUT_MS } from '../examples/install-example.ts'
import { describeEachFlavor, MYSQL_START_MS } from '../support/mysql-flavors.ts'

const CODE = { module: 'proof/environments/datadog-application.ts', className: 'DatadogApplication' }
const REQUESTS = Array.from({ length: 10 }, (_, n) => [
  `SELECT id FROM notes WHERE id < ${n}`,
  `INSERT INTO notes VALUES (${n})`,
  `SELECT id FROM notes WHERE id = ${n}`,
])

function testTraces(engine: 'postgres' | 'mysql', start: () => Promise<Cluster>): void {
  let cluster: Cluster
  beforeAll(async () => {
    cluster = await start()
    await cluster.query('primary', 'CREATE TABLE notes (id int)')
    await cluster.caughtUp()
  }, MYSQL_START_MS)
  afterAll(() => cluster?.close())

  test.each(['read-your-writes', 'commit-wait'] as const)('with %s', { timeout: INSTALL_TIMEOUT_MS }, async guarantee => {
    const { remote, stop } = await startApplication<DatadogApplication>({ ...BARE, tracer: 'dd-trace' }, CODE)
    onTestFinished(stop)

    await remote.open(engine, { primary: cluster.url('primary'), replicas: [cluster.url('replica-1')], guarantee })
    await Promise.all(REQUESTS.map(statements => remote.request(statements)))
    const spans = await remote.finish()

    const tracesOf = (resources: readonly string[]) =>
      new Set(spans.filter(span => resources.includes(span.resource)).map(span => span.traceId))
    const ofRequests = tracesOf(['request'])
    expect(spans.filter(span => !ofRequests.has(span.traceId))).toEqual([])

    expect(REQUESTS.flat().filter(text => tracesOf([text]).size === 0)).toEqual([])
    for (const statements of REQUESTS) expect(tracesOf(statements).size).toBe(1)
    expect(tracesOf(REQUESTS.flat()).size).toBe(REQUESTS.length)
  })
}

describe("Datadog's traces on PostgreSQL", () => testTraces('postgres', () => startCluster({ replicas: 1 })))
describeEachFlavor("Datadog's traces", flavor => testTraces('mysql', () => startMysqlCluster({ flavor, replicas: 1 })))
