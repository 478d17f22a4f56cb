/** Checks everything that happened against the checker's rules and the simulator's own rules. */
import { checkHistory } from '../../src/testing/history/check-history.js'
import type { HistoryRecord } from '../../src/testing/history/record.js'
import {
  excludeMisledReads,
  excludeSilentLosses,
  isBehindLostPosition,
  isMixedOnServer,
  isOfLostWrite,
  isOfOneMoment,
  isOfTransaction,
  isOutOfOrder,
  isToldMeanwhile,
  isUnheard,
  isUnknownToDevice,
} from './exclusions.js'
import { judgeErrors } from './held-writes.js'
import { judgeDiverged, judgeOperations, judgeOwnCaches, judgeServers } from './own-rules.js'
import { type Noted, recordOf } from './recorder.js'
import type { SimWorld } from './sim-world.js'
import { Truth } from './truth.js'

/** Judges the world. Returns the history that the checker got. */
export async function judgeWorld(world: SimWorld): Promise<readonly HistoryRecord[]> {
  const { cluster, losses, plan, recorder, rivalHistories: rivals, tally, violations } = world
  const final = cluster.finalValues()
  const truth = new Truth(
    cluster.versions.map(version => ({ type: 'version', ...version })),
    keysOf(world).map(key => ({ type: 'final', key, value: final.get(key) ?? null })),
    cluster.shownAt,
  )
  tally.add('loss by a commit that nobody can tell', losses.size)
  countWorld(world)
  const operations = excludeMisledReads(excludeSilentLosses(recorder.noted, losses), truth)
  if (plan.commitWait !== undefined) countCommitWait(world, operations)
  else if (plan.latest !== undefined) countLatest(world, operations)
  if (plan.commitWait !== undefined && !rivals) judgeErrors(operations, truth, violations)
  judgeOperations(operations, truth, { quorums: plan.quorums, rivals }, violations)
  world.fills.judge(truth, rivals, violations)
  judgeOwnCaches(operations, violations)
  const records: readonly HistoryRecord[] = [
    ...operations.map(noted => recordOf(noted, world.joinsDevices)),
    ...truth.versions,
    ...truth.finals,
    ...world.gauges,
  ]
  const report = await checkHistory(records)
  tally.add('loss reported', report.lostWrites.reported)
  for (const violation of report.violations) {
    const { rule, message, records: about } = violation
    if (isOfLostWrite(violation, truth, rivals) || isOfTransaction(violation, truth, operations, rivals)) continue
    if (isToldMeanwhile(violation, operations, rivals) || isUnheard(violation, operations)) continue
    if (isOfOneMoment(violation, operations) || isOutOfOrder(violation, (plan.numbered?.gapChance ?? 0) > 0)) continue
    if (isUnknownToDevice(violation, truth, operations) || isBehindLostPosition(violation, losses)) continue
    if (isMixedOnServer(violation, truth, operations)) continue
    const ids = about.flatMap(record => (record.type === 'op' ? [record.id] : []))
    violations.add(rule, message, ids)
  }
  // After the checker: if both find a violation, the checker's rules explain it better.
  judgeServers(operations, truth, violations)
  if (plan.numbered !== undefined && !rivals) judgeDiverged(operations, truth, world.endedWriters, violations)
  return records
}

/** Every key that was ever written. */
function keysOf({ cluster }: SimWorld): readonly string[] {
  return [...new Set(cluster.versions.map(({ key }) => key))]
}

/** Counts the reads that are held to the guarantee `latest`, for the coverage of a run. */
function countLatest({ plan, recorder, tally, cluster }: SimWorld, operations: readonly Noted[]): void {
  tally.add('latest: worlds')
  if (plan.routers.some(({ isLatest }) => isLatest)) tally.add('latest: whole database')
  const guarantees = new Map(plan.devices.map(({ id, guarantee }) => [id, guarantee]))
  for (const [i, { achieved, outside, device, path }] of operations.entries()) {
    if (achieved !== 'latest') {
      if (recorder.noted[i]!.achieved === 'latest') tally.add('latest: reads excused by two primaries')
      continue
    }
    tally.add('latest: reads')
    if (outside) tally.add('latest: read without a session')
    else tally.add(guarantees.get(device) === 'latest' ? 'latest: read of such a session' : 'latest: single read')
    if (path !== 'replica' && path !== 'wait') continue
    tally.add(plan.latest?.byTable ? 'latest: replica served, by table' : 'latest: replica served')
    if (cluster.latestTimeline > 1) tally.add('latest: replica served in a world with a promotion')
  }
}

/** Counts the reads that are held to commit wait, for the coverage of a run. */
function countCommitWait({ recorder, tally, cluster, plan }: SimWorld, operations: readonly Noted[]): void {
  tally.add('commit wait: worlds')
  for (const [i, { achieved, outside, path }] of operations.entries()) {
    if (recorder.noted[i]!.achieved !== 'commit-wait') continue
    tally.add(achieved === 'commit-wait' ? 'commit wait: reads' : 'commit wait: reads excused by two primaries')
    if (path !== 'replica' && path !== 'wait') continue
    tally.add(outside ? 'commit wait: replica served' : 'commit wait: replica served a session')
    if (plan.numbered !== undefined) tally.add('commit wait: replica served, with numbered commits')
    if (cluster.latestTimeline > 1) tally.add('commit wait: replica served in a world with a promotion')
  }
}

/** Counts properties of the world and results of its operations, for the coverage of a run. */
function countWorld({ plan, recorder, tally }: SimWorld): void {
  if (plan.store !== undefined) tally.add(`token store fails: ${plan.store.fails}`)
  for (const { strategy } of plan.routers) if (typeof strategy === 'string') tally.add(`preset ${strategy}`)
  for (const { doubted, tokenless } of recorder.noted) {
    if (doubted) tally.add('commit in doubt')
    if (tokenless) tally.add('known user without a token')
  }
}
