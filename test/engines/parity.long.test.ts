/**
 * Never worse than a plain pool, with default options, in each environment. The same pages run on the driver's pool and on each
 * way to use Tidemark, at the same time and through the same failure. Each failure outlasts Tidemark's own timeouts.
 *
 * Most of that time is waiting, so the environments of one server go through it together, each with a process and a database.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { BARE, DIMENSIONS, ENVIRONMENTS, type Environment, nameOf } from '../../proof/environments/environments.ts'
import { Network } from '../../proof/environments/network.ts'
import { whyMissing, withPostgres } from '../../proof/environments/programs.ts'
import { type Application, startApplication } from '../../proof/environments/start-application.ts'
import type { Shop } from '../../proof/parity/shop.ts'
import { DEFAULTS } from '../../src/engines/sql/config/config.ts'
import { type Cluster, startCluster, startMysqlCluster } from '../../src/testing/index.ts'
import { INSTALL_TIMEOUT_MS } from '../examples/install-example.ts'
import { describeFlavor } from '../support/mysql-flavors.ts'
import { IS_NIGHTLY } from '../support/nightly.ts'

const TROUBLE_MS = DEFAULTS.connectTimeoutMs + 1_000
/** These only end a test that hangs. */
const TEST_LIMIT = { timeout: 300_000 }
const POLL_LIMIT = { timeout: 60_000 }

interface Subject {
  readonly engine: 'postgres' | 'mysql'
  readonly environments: readonly Environment[]
  start(): Promise<Cluster>
}

/** Prints the failures in full, since they may not come again. */
function expectNone(failures: readonly string[]): void {
  expect(failures, failures.join('; ')).toEqual([])
}

function testParity({ engine, environments, start }: Subject): void {
  const available = environments.filter(each => whyMissing(each) === undefined)
  for (const each of environments.filter(whyMissing)) {
    console.warn(`parity in ${nameOf(each)}: ${whyMissing(each)}`)
    test.skip(nameOf(each))
  }
  if (available.length === 0) return

  const shops = new Map<Environment, Application<Shop>>()
  const networks: Network[] = []
  let cluster: Cluster

  const inEach = <T>(work: (shop: Shop, environment: Environment) => Promise<T>) =>
    Promise.all([...shops].map(([environment, { remote }]) => work(remote, environment)))

  const failuresOf = async (work: (shop: Shop, environment: Environment) => Promise<string[]>) => {
    const lists = await inEach(async (shop, environment) => {
      const failures = await work(shop, environment).catch(error => [error.message])
      return failures.map(failure => `${nameOf(environment)}: ${failure}`)
    })
    return lists.flat()
  }

  const openShop = async (environment: Environment, database: string) => {
    await cluster.query('primary', `CREATE DATABASE ${database}`)
    await cluster.caughtUp()

    const network = new Network(environment)
    networks.push(network)
    const urlOf = (node: string) => Object.assign(new URL(cluster.url(node)), { pathname: database }).href
    const servers = { primary: await network.toServer(urlOf('primary')), replicas: [await network.toReplica(urlOf('replica-1'))] }

    const shop = await startApplication<Shop>(environment, { module: 'proof/parity/shop.ts', className: 'Shop' })
    shops.set(environment, shop)
    await shop.remote.open(engine, servers, environment)
  }

  beforeAll(async () => {
    cluster = await start()
    for (const [index, environment] of available.entries()) await openShop(environment, `shop_${index}`)
    await cluster.caughtUp()
  }, INSTALL_TIMEOUT_MS)

  afterAll(async () => {
    try {
      await inEach(shop => shop.close())
    } finally {
      for (const shop of shops.values()) await shop.stop()
      for (const network of networks) await network.close()
      await cluster?.close()
    }
  })

  test('each environment has its tracer and its versions', async () => {
    await inEach(async (shop, environment) => {
      const { version, text } = await shop.surroundings()

      expect(text.includes('traceparent='), `${nameOf(environment)}: ${text}`).toBe(environment.tracer !== 'none')
      if (engine === 'postgres' && environment.postgres === 19) expect(version).toMatch(/^19/)
    })
  })

  test('healthy servers fail no page', async () => {
    expectNone(await failuresOf(shop => shop.visit(1)))
  })

  test('the replica serves reads where it is on, and nowhere else', async () => {
    await inEach(async (shop, environment) => {
      const isOn = environment.replicas === 'on'
      await expect
        .poll(() => shop.useOfReplicas(), { ...POLL_LIMIT, message: nameOf(environment) })
        .toMatchObject({ sessions: isOn, latest: isOn, 'commit wait': isOn })
    })
  })

  test("each way to call the driver gives the plain pool's answer, while the replica lacks every write", async () => {
    await cluster.pause('replica-1')
    const failures = await failuresOf(shop => shop.compareHabits())
    await cluster.resume('replica-1')

    expectNone(failures)
  })

  test("each way to call the driver gives the plain pool's answer, while the replica keeps up", async () => {
    await cluster.caughtUp()

    expectNone(await failuresOf(shop => shop.compareHabits()))
  })

  test('a stalled primary fails no page', async () => {
    await cluster.caughtUp()
    const visits = [failuresOf(shop => shop.runReports())]
    await expect.poll(() => inEach(shop => shop.areReportsPaused()), POLL_LIMIT).not.toContain(false)

    await cluster.freeze('primary')
    try {
      const stall = sleep(TROUBLE_MS)
      visits.push(failuresOf(shop => shop.visit(2)))
      await expect.poll(() => inEach(shop => shop.trustsPrimary()), POLL_LIMIT).not.toContain(true)

      visits.push(failuresOf(shop => shop.visit(2)))
      await inEach(shop => shop.resumeReports())
      await stall
    } finally {
      await cluster.thaw('primary')
    }

    expectNone((await Promise.all(visits)).flat())
  })

  test('a blocked event loop fails no page', async () => {
    for (const blocksMs of [[600, 1_100], [600, 1_100, 1_100], [TROUBLE_MS]]) {
      expectNone(await failuresOf(shop => shop.visitWhileBlocked(blocksMs)))
    }
  })

  test('half of a long queue gives up: those requests never run, and the others are served', async () => {
    expectNone(await failuresOf((shop, environment) => shop.abandonHalf(environment === BARE ? 5_000 : 500)))
  })

  test('a burst fails no page', async () => {
    expectNone(await failuresOf(shop => shop.visitInBurst(TROUBLE_MS)))
  })
}

/** A common production setup. Only the nightly build runs more than this one and the bare one. */
const POOLED_AND_TRACED: Environment = { ...BARE, pooler: 'transaction', tracer: 'opentelemetry' }

for (const version of IS_NIGHTLY ? DIMENSIONS.postgres : [BARE.postgres]) {
  // The reports stay open on the replica during the stall. It would cancel them if autovacuum happened to run just before.
  const settings = { max_connections: '400', max_standby_streaming_delay: '-1' }

  describe(`parity, on PostgreSQL ${version}`, TEST_LIMIT, () => {
    testParity({
      engine: 'postgres',
      environments: IS_NIGHTLY ? ENVIRONMENTS.filter(({ postgres }) => postgres === version) : [BARE, POOLED_AND_TRACED],
      start: () => withPostgres(version, () => startCluster({ replicas: 1, settings })),
    })
  })
}

// MySQL and MariaDB take the places of PostgreSQL's two versions. PgBouncer does not apply.
function testMysqlParity(flavor: 'mysql' | 'mariadb'): void {
  const inPlaceOf = flavor === 'mysql' ? 18 : 19
  const others = IS_NIGHTLY ? ENVIRONMENTS.filter(each => each !== BARE && each.postgres === inPlaceOf) : []
  // By default the server ends a login after ten seconds. On a busy machine, that could fail the plain pool, too.
  const settings = { max_connections: '400', connect_timeout: '120' }

  describe('without a pooler', TEST_LIMIT, () => {
    testParity({
      engine: 'mysql',
      environments: [BARE, ...others.map(each => ({ ...each, pooler: 'none' as const }))],
      start: () => startMysqlCluster({ flavor, replicas: 1, settings }),
    })
  })
}

describeFlavor('mysql', 'parity', () => testMysqlParity('mysql'))
if (IS_NIGHTLY) describeFlavor('mariadb', 'parity', () => testMysqlParity('mariadb'))
