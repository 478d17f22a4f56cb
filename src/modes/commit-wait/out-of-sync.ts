/** Logs which replicas are out of sync, why, and what that costs. */
import type { Cluster } from '../../core/cluster/cluster.ts'
import type { OperatorLog } from '../../core/events/operator-log.ts'
import type { Node } from '../../core/node/node.ts'
import { isTooOld } from '../../core/routing/pick-replica.ts'
import { describeError } from '../../core/support/describe-error.ts'
import type { Clock } from '../../core/time/clock.ts'
import { HYSTERESIS_DEFAULTS, Hysteresis } from '../../core/time/hysteresis.ts'
import { LEASE_MS, MAX_SERVERS, whoSkips } from './entry.ts'
import type { InSync } from './in-sync.ts'

export const OUT_OF_SYNC_REASONS = ['unusable', 'lagging', 'not-waited-for'] as const

/** Why a replica serves reads with commit wait only as it would with `latest`. */
export interface OutOfSync {
  /** `not-waited-for`: this process has seen no problem with the replica, but the writes of some process do not wait for it. */
  readonly reason: (typeof OUT_OF_SYNC_REASONS)[number]
  /** The reason in words, to follow "because". */
  readonly because: string
}

/** Processes readmit a replica at different moments, so a difference between them is logged only after this long. */
const DIFFERENCE_MS = 3 * LEASE_MS
/** Another process may skip a lagging replica after each of its writes, and this one cannot tell whether that lag has ended. */
const REPEAT_SKIPPED_MS = 3_600_000

/** Whether this process neither reads from replicas, nor has a reason to wait for one. */
function isUnused(inSync: InSync): boolean {
  const isReadElsewhere = inSync.others.some(({ readsFrom }) => readsFrom.length > 0)
  return !inSync.readsFromReplicas && !isReadElsewhere && entryProblem(inSync) === undefined
}

/** `undefined`: the node is in sync, or is the primary, or all processes have switched replicas off. */
export function outOfSync(node: Node, inSync: InSync, cluster: Cluster): OutOfSync | undefined {
  if (node === cluster.primary || isUnused(inSync)) return undefined

  const { boundMs, choice, others } = inSync
  const reason = node.usable ? choice.health.problem(node)?.reason : 'unusable'
  if (reason === 'unusable')
    return { reason, because: node.usable ? 'it has only just become available again' : 'it is unavailable' }
  const lagging: OutOfSync = { reason: 'lagging', because: `it lags by more than ${boundMs} ms` }
  if (reason === 'lagging') return lagging

  const { readsFrom } = choice.entry(others)
  if (readsFrom.length === 0) return undefined

  const key = choice.keyOf(node)
  if (!readsFrom.includes(key)) return { reason: 'not-waited-for', because: `at most ${MAX_SERVERS} replicas can be in sync` }

  const other = whoSkips(others, key)
  if (other === undefined) return undefined

  // Only a process that writes checks the lag against its commits, and its entry does not say why it skips a replica.
  if (isTooOld(node, boundMs, cluster)) return lagging
  return { reason: 'not-waited-for', because: `another process does not wait for it (${other.by})` }
}

type Log = Pick<OperatorLog, 'info' | 'warn' | 'every'>

/** Returns the function to call after each exchange. It logs each state once. */
export function syncLogger(inSync: InSync, cluster: Cluster, clock: Clock, log: Log): () => void {
  const logUnknownReplica = unknownReplicaLogger(inSync, clock, log)
  const logOwnEntry = ownEntryLogger(inSync, log)
  const logReplica = replicaLogger(inSync, cluster, clock, log)

  return () => {
    logUnknownReplica()
    logOwnEntry()
    if (isUnused(inSync)) return
    for (const node of cluster.nodes) logReplica(node)
  }
}

function ownEntryLogger(inSync: InSync, log: Log): () => void {
  let logged: 'shown' | 'hidden' | 'failing' = 'shown'

  return () => {
    if (inSync.isHidden && inSync.isExplained) return
    const problem = entryProblem(inSync)

    if (problem !== undefined) {
      const state = inSync.isHidden ? 'hidden' : 'failing'
      if (state === logged) return
      logged = state
      log.warn(problem)
    } else if (inSync.hasPeriod && logged !== 'shown') {
      logged = 'shown'
      log.info('commit wait can publish its entry on the primary again')
    }
  }
}

/** The time from a replica's first warning until its recovery is logged. */
interface Incident {
  readonly warnings: Set<string>
  readonly alarm: Hysteresis
}

/**
 * On a quiet site, a replica with a steady lag returns after each write, and leaves again with the next. That is one problem.
 * So an incident ends only when the replica has been in sync for a while, and had the last commit in time.
 */
function replicaLogger(inSync: InSync, cluster: Cluster, clock: Clock, log: Log): (node: Node) => void {
  const incidents = new WeakMap<Node, Incident>()
  const lastNotSkippedAt = new WeakMap<Node, number>()

  return node => {
    const out = outOfSync(node, inSync, cluster)
    const isSkipped = out !== undefined && node.usable && inSync.choice.health.problem(node) === undefined
    const now = clock.now()
    const since = isSkipped ? (lastNotSkippedAt.get(node) ?? now) : now
    lastNotSkippedAt.set(node, since)

    const isSkippedBriefly = isSkipped && now - since < DIFFERENCE_MS
    const hasJustReturned = out?.reason === 'unusable' && node.usable
    if (isSkippedBriefly || hasJustReturned || node === cluster.primary) return

    const warning = replicaWarning(node, out, inSync)
    const incident = incidents.get(node)
    const hasProblem = warning !== undefined || inSync.choice.health.wasLastCommitLate(node)
    if (incident?.alarm.update(Number(hasProblem), now)) {
      incidents.delete(node)
      log.info(`${node.id} is in sync again`)
    }
    if (warning === undefined) return

    // The warning names the process that skips the replica, but a different process is not worth another line.
    const key = isSkipped ? 'not-waited-for' : warning
    if (incident?.warnings.has(key)) return

    if (!isSkipped) log.warn(warning)
    else if (!log.every(REPEAT_SKIPPED_MS, { kind: key, subject: node.id }, warning)) return

    const alarm = new Hysteresis(1, { ...HYSTERESIS_DEFAULTS, raised: true })
    // A balanced address always has a warning, so its incident never ends. Each of its outages is still worth a line.
    const earlier = node.balanced ? undefined : incident?.warnings
    incidents.set(node, { warnings: new Set(earlier).add(key), alarm })
  }
}

/** After a replica's restart, the others name its old incarnation for a moment. So only a lasting difference is logged. */
function unknownReplicaLogger(inSync: InSync, clock: Clock, log: Log): () => void {
  let since: number | undefined
  let isLogged = false

  return () => {
    const reader = inSync.choice.readerOfUnknown(inSync.others, inSync.requiredWait.waitsFor)
    since = reader === undefined ? undefined : (since ?? clock.now())
    const isLasting = since !== undefined && clock.now() - since >= DIFFERENCE_MS
    if (isLasting === isLogged) return

    isLogged = isLasting
    if (reader === undefined) {
      log.info('commit wait no longer holds writes for a replica that is unknown to this process')
    } else {
      log.warn(
        `commit wait holds each write for the whole ${inSync.boundMs} ms, because another process (${reader.by}) reads from a replica that this one does not list or cannot reach. Add that replica to this process's configuration, or fix the connection to it`,
      )
    }
  }
}

function entryProblem({ boundMs, failure, isHidden }: InSync): string | undefined {
  const problem = 'this process cannot publish its commit wait entry on the primary'
  const cost = `Each of its writes therefore waits for the whole ${boundMs} ms`

  if (isHidden) {
    return `${problem}, for example because of a pooler. ${cost}. Connect to the servers directly. With the library on PostgreSQL, you can instead give each server a directUrl`
  }
  if (failure?.isLasting !== true) return undefined
  return `${problem} (${describeError(failure.cause)}). ${cost}, and its reads behave as with the guarantee latest. Check that the primary accepts one more connection from this process`
}

const ADVICE: Readonly<Record<OutOfSync['reason'], string>> = {
  unusable: 'Writes stop waiting for it unless other processes read from it. It rejoins automatically when it recovers',
  lagging: 'Writes stop waiting for it. Check it for paused replay, a long-running query, or a broken connection to its primary',
  'not-waited-for':
    'It serves few reads until every process waits for it. Check its replication lag first, and then that every process lists it and can reach it',
}

function replicaWarning(node: Node, out: OutOfSync | undefined, inSync: InSync): string | undefined {
  const { boundMs, choice, others } = inSync
  const fullWait = `commit wait holds each write for the whole ${boundMs} ms`

  if (out === undefined) {
    const awaitsBalanced = node.balanced && choice.entry(others).waitsFor.includes(choice.keyOf(node))
    return awaitsBalanced ? `${fullWait}, because ${node.id} leads to several servers. List each server separately` : undefined
  }

  const why = out.reason === 'not-waited-for' ? undefined : whyStillAwaited(node, inSync)
  const consequence = why === undefined ? ADVICE[out.reason] : `However, ${fullWait}, because ${why}`
  return `${node.id} is out of sync, because ${out.because}. ${consequence}`
}

/** Why writes cannot skip a replica that is out of sync, and the remedy. `undefined`: they can. */
function whyStillAwaited(node: Node, inSync: InSync): string | undefined {
  if (entryProblem(inSync) !== undefined) return 'this process cannot publish its commit wait entry'

  const isCutOff = inSync.choice.isCutOff(node, inSync.others)
  return isCutOff ? 'other processes still read from it. Fix the connection from this process' : undefined
}
