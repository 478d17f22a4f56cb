/** Checks everything that happened against the checker's rules and the simulator's own rules. */
import { checkHistory } from '../../src/testing/history/check-history.ts'
import type { HistoryRecord } from '../../src/testing/history/record.ts'
import { isExcused, withoutSilentLosses } from './excuses.ts'
import { checkErrors } from './held-writes.ts'
import { checkDiverged, checkOperations, checkOwnCaches, checkServers } from './own-rules.ts'
import { checkPages } from './pages.ts'
import { type Noted, recordOf } from './recorder.ts'
import { checkSharedWrites } from './shared-writes.ts'
import type { SimWorld } from './sim-world.ts'
import { Truth } from './truth.ts'

/** Judges the world. Returns the history that the checker got. */
export async function checkWorld(world: SimWorld): Promise<readonly HistoryRecord[]> {
  const { cluster, losses, plan, recorder, excuse, tally, violations } = world
  if (cluster.primary !== undefined) world.endTerm(cluster.primary)
  const final = cluster.finalValues()
  const truth = new Truth(
    cluster.versions.map(version => ({ type: 'version', ...version })),
    keysOf(world).map(key => ({ type: 'final', key, value: final.get(key) ?? null })),
    cluster.shownAt,
    world.terms,
  )
  tally.add('loss by a commit that nobody can tell', losses.size)
  countWorld(world)
  const operations = withoutSilentLosses(recorder.noted, losses, excuse)
  const facts = { operations, truth, excuse }
  if (plan.commitWait !== undefined) countCommitWait(world, operations)
  else if (plan.latest !== undefined) countLatest(world, operations)
  if (plan.commitWait !== undefined) checkErrors(facts, violations)
  checkPages(facts, violations)
  checkSharedWrites(world.sharing, facts, violations)
  checkOperations(facts, plan.quorums, violations)
  world.fills.check(facts, violations)
  checkOwnCaches(operations, violations)
  const records: readonly HistoryRecord[] = [
    ...operations.map(noted => recordOf(noted, world.joinsDevices)),
    ...truth.versions,
    ...truth.finals,
    ...world.gauges,
  ]
  // With a limit, excused violations would hide the others.
  const report = await checkHistory(records, { maxViolationsPerRule: Number.POSITIVE_INFINITY })
  tally.add('loss reported', report.lostWrites.reported)
  for (const violation of report.violations) {
    const { rule, message, records: about } = violation
    if (isExcused(violation, facts, losses)) continue
    const ids = about.flatMap(record => (record.type === 'op' ? [record.id] : []))
    violations.add(rule, message, ids)
  }
  // After the checker: if both find a violation, the checker's rules explain it better.
  checkServers(facts, violations)
  if (plan.numbered !== undefined) checkDiverged(facts, violations)
  return records
}

/** Every key that was ever written. */
function keysOf({ cluster }: SimWorld): readonly string[] {
  return [...new Set(cluster.versions.map(({ key }) => key))]
}

/** Counts the reads that are held to the guarantee `latest`, for the coverage of a run. */
function countLatest({ plan, tally, cluster }: SimWorld, operations: readonly Noted[]): void {
  tally.add('latest: worlds')
  if (plan.routers.some(({ isLatest }) => isLatest)) tally.add('latest: whole database')
  const guarantees = new Map(plan.devices.map(({ id, guarantee }) => [id, guarantee]))
  for (const { achieved, outside, device, path } of operations) {
    if (achieved !== 'latest') continue
    tally.add('latest: reads')
    if (outside) tally.add('latest: read without a session')
    else tally.add(guarantees.get(device) === 'latest' ? 'latest: read of such a session' : 'latest: single read')
    if (path !== 'replica' && path !== 'wait') continue
    tally.add(plan.latest?.byTable ? 'latest: replica served, by table' : 'latest: replica served')
    if (cluster.latestTimeline > 1) tally.add('latest: replica served in a world with a promotion')
  }
}

/** Counts the reads that are held to commit wait, for the coverage of a run. */
function countCommitWait({ tally, cluster, plan }: SimWorld, operations: readonly Noted[]): void {
  tally.add('commit wait: worlds')
  for (const { achieved, outside, path } of operations) {
    if (achieved !== 'commit-wait') continue
    tally.add('commit wait: reads')
    if (path !== 'replica' && path !== 'wait') continue
    tally.add(outside ? 'commit wait: replica served' : 'commit wait: replica served a session')
    if (plan.numbered !== undefined) tally.add('commit wait: replica served, with numbered commits')
    if (cluster.latestTimeline > 1) tally.add('commit wait: replica served in a world with a promotion')
  }
}

/** Counts properties of the world and results of its operations, for the coverage of a run. */
function countWorld({ plan, recorder, tally, cluster }: SimWorld): void {
  if (plan.model !== undefined && cluster.latestTimeline > 1) tally.add(`failover inside the model, ${plan.model}`)
  if (plan.store !== undefined) tally.add(`token store fails: ${plan.store.fails}`)
  for (const { strategy } of plan.routers) if (typeof strategy === 'string') tally.add(`preset ${strategy}`)
  for (const { doubted, tokenless } of recorder.noted) {
    if (doubted) tally.add('commit in doubt')
    if (tokenless) tally.add('known user without a token')
  }
}
