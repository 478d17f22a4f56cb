/**
 * After a provider's failover, everything returns to normal with no restart and no operator, whatever the order of its steps.
 * The two servers change roles in each test, so one cluster and the same applications serve all tests.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { afterAll, beforeAll, describe, expect, onTestFailed, onTestFinished, test } from 'vitest'
import type { Engine } from '../rules/table/servers.ts'
import { describeFlavor, MYSQL_START_MS } from '../support/mysql-flavors.ts'
import { IS_NIGHTLY } from '../support/nightly.ts'
import { pgBouncerMissing } from '../support/pgbouncer.ts'
import { until } from '../support/until.ts'
import { type Application, applicationsAt } from './applications.ts'
import type { Browser } from './browser.ts'
import { FAILOVERS, FAULTS, type Failover, STEPS } from './failovers.ts'
import { Provider } from './provider.ts'
import { RECOVERY_MS, Traffic } from './traffic.ts'

const LATE_NAME = 'shutdown: promote, rejoin, writer, reader'

/** The nightly build runs all failovers. */
const IN_CI = {
  postgres: [LATE_NAME, 'crash: reader, promote, rejoin, writer', 'silence: writer, promote, reader, rejoin'],
  mysql: [LATE_NAME],
}

/** How long the applications see each intermediate state. They must recover however long it is. */
const STEP_MS = 1_200

describe.skipIf(pgBouncerMissing)('recovery, on PostgreSQL', () => testFailovers('postgres'))
describeFlavor('mysql', 'recovery', () => testFailovers('mysql'))

function testFailovers(engine: Engine): void {
  let provider: Provider
  const applications: Application[] = []
  const closeApplications = async () => void (await Promise.all(applications.splice(0).map(each => each.close())))

  beforeAll(async () => {
    provider = await Provider.start(engine)
  }, MYSQL_START_MS)

  afterAll(async () => {
    await closeApplications()
    await provider?.close()
  })

  for (const failover of FAILOVERS.filter(({ name }) => IS_NIGHTLY || IN_CI[engine].includes(name))) {
    test(failover.name, { timeout: 6 * RECOVERY_MS }, async () => {
      // A stuck application must not fail the next test, too.
      onTestFailed(closeApplications)
      const areNew = applications.length === 0
      if (areNew) for (const open of applicationsAt(provider)) applications.push(await open())

      const all = applications.map(application => startTraffic(application, provider))
      const problems = async (of: (traffic: Traffic) => Promise<string[]>) => (await Promise.all(all.map(of))).flat()
      if (areNew) expect(await problems(traffic => traffic.untilNormal()), 'before the fault').toEqual([])

      await Promise.all(all.map(traffic => traffic.addAuthor()))
      const losers = failover.fault === 'shutdown' ? [] : await writeWithoutReplication(provider, all)
      const countsBefore = failoverCounts(applications)
      await failOver(provider, failover, all)

      expect(await problems(traffic => traffic.untilNormal()), 'after the last step').toEqual([])
      expect(await problems(traffic => traffic.untilIdle()), 'after the traffic').toEqual([])
      expect(await problems(traffic => unreportedMisses(provider, traffic))).toEqual([])
      expect(losers.map(browser => browser.hasHeardOfLoss)).not.toContain(false)

      // The alert for the verdict `unknown` relies on this count. On MySQL, a new server at the same address looks like a restart.
      const uncounted = failoverCounts(applications).filter((count, index) => count === countsBefore[index])
      if (engine === 'postgres') expect(uncounted, 'counts that have missed the failover').toEqual([])
    })
  }
}

function failoverCounts(applications: readonly Application[]): number[] {
  return applications.flatMap(({ db }) => db?.stats().failovers ?? [])
}

function startTraffic(application: Application, provider: Provider): Traffic {
  const traffic = new Traffic(application, provider)
  traffic.start()
  onTestFinished(() => traffic.stop())
  return traffic
}

/** Resolves to browsers with a token for a write that the failover will lose. */
async function writeWithoutReplication({ cluster }: Provider, all: readonly Traffic[]): Promise<Browser[]> {
  await cluster.pauseReceiver(cluster.replicas[0]!)

  const withTokens = all.filter(({ application }) => application.hasTokens)
  return Promise.all(withTokens.map(traffic => traffic.addAuthor()))
}

async function failOver(provider: Provider, { fault, steps }: Failover, all: readonly Traffic[]): Promise<void> {
  const roles = { primary: provider.cluster.primary, standby: provider.cluster.replicas[0]! }
  const hasNoticed = ({ application }: Traffic) =>
    !application.db?.status().some(({ role, usable }) => role === 'primary' && usable)

  await FAULTS[fault](provider, roles)
  await until(() => all.every(hasNoticed), 'the applications have noticed the fault')

  for (const step of steps) {
    for (const traffic of all) traffic.visitOnce()
    await sleep(STEP_MS)
    await STEPS[step](provider, roles)
  }
}

/** Without tokens, a page may lack a write that the failover has lost, but no other. */
async function unreportedMisses({ cluster }: Provider, { application, browsers }: Traffic): Promise<string[]> {
  const misses: string[] = []

  for (const { author, missed } of browsers.filter(browser => browser.missed.size > 0)) {
    const kept = await cluster.query<{ id: number }>(cluster.primary, `SELECT id FROM notes WHERE author = ${author}`)
    const unreported = [...missed].filter(id => application.hasTokens || kept.some(note => note.id === id))
    if (unreported.length > 0) misses.push(`${application.name}: a fresh page lacks the notes ${unreported} of author ${author}`)
  }
  return misses
}
