/** Tells the operator which replicas are out of sync, why, and what that costs. */
import type { Cluster } from '../cluster/cluster.js'
import type { OperatorLog } from '../events/operator-log.js'
import type { Node } from '../node/node.js'
import type { Clock } from '../support/clock.js'
import { describeError } from '../support/describe-error.js'
import { LEASE_MS, MAX_SERVERS, whoSkips } from './entry.js'
import type { InSync } from './in-sync.js'

export const OUT_OF_SYNC_REASONS = ['unusable', 'lagging', 'not-waited-for'] as const

/** Why a replica serves reads with commit wait only as it would with `latest`. */
export interface OutOfSync {
  /** `not-waited-for`: the replica is well, but the writes of some process do not wait for it. */
  readonly reason: (typeof OUT_OF_SYNC_REASONS)[number]
  /** The reason in words, to follow "because". */
  readonly because: string
}

/** Processes do not take a replica back at the same moment. So a difference is told only when it has lasted this long. */
const DIFFERENCE_MS = 3 * LEASE_MS

/** Whether this process neither reads from replicas, nor has a reason to wait for one. */
function isOff(inSync: InSync): boolean {
  const isRead = inSync.others.some(({ readsFrom, oldServers }) => readsFrom.length > 0 || oldServers !== undefined)
  return !inSync.readsFromReplicas && !isRead && ownProblem(inSync) === undefined
}

/** `undefined`: the node is in sync, or is the primary, or all processes have switched replicas off. */
export function outOfSync(node: Node, inSync: InSync, cluster: Cluster): OutOfSync | undefined {
  if (node === cluster.primary || isOff(inSync)) return undefined
  const { boundMs, choice, others } = inSync
  const reason = node.usable ? choice.health.troubleOf(node)?.reason : 'unusable'
  if (reason === 'unusable') return { reason, because: node.usable ? 'it has only just returned' : 'it cannot be used' }
  if (reason === 'lagging') return { reason, because: `it lags by more than ${boundMs} ms` }
  const { readsFrom } = choice.entry(others)
  if (readsFrom.length === 0) return undefined
  const key = choice.keyOf(node)
  if (!readsFrom.includes(key)) return { reason: 'not-waited-for', because: `only ${MAX_SERVERS} replicas can be in sync` }
  const other = whoSkips(others, key, cluster.nodes.length)
  return other && { reason: 'not-waited-for', because: `another process does not wait for it (${other.by})` }
}

/** Returns the function to call after each exchange. It logs each state once. */
export function syncLogger(inSync: InSync, cluster: Cluster, clock: Clock, log: Pick<OperatorLog, 'info' | 'warn'>) {
  const told = new WeakMap<object, string | undefined>()
  const inSyncAt = new WeakMap<Node, number>()
  const tell = (about: object, state: string | undefined, warning: string | undefined, relief: string) => {
    if (told.get(about) === state) return
    told.set(about, state)
    if (warning === undefined) log.info(relief)
    else log.warn(warning)
  }
  const tellOfUnknown = unknownReplicaLogger(inSync, clock, log)
  return (): void => {
    tellOfUnknown()
    const own = cluster.nodes.length > 1 || inSync.failure !== undefined ? ownProblem(inSync) : undefined
    if (own !== undefined || inSync.hasPeriod)
      tell(inSync, own && String(inSync.isHidden), own, 'commit wait can publish its entry on the primary again')
    if (isOff(inSync)) return
    for (const node of cluster.nodes) {
      const out = outOfSync(node, inSync, cluster)
      if (out?.reason !== 'not-waited-for' || !inSyncAt.has(node)) inSyncAt.set(node, clock.now())
      if (out?.reason === 'not-waited-for' && clock.now() - inSyncAt.get(node)! < DIFFERENCE_MS) continue
      if (node === cluster.primary || (out?.reason === 'unusable' && node.usable)) continue
      const warning = warningOf(node, out, inSync)
      tell(node, out?.reason === 'not-waited-for' ? out.reason : warning, warning, `${node.id} is in sync again`)
    }
  }
}

/** After a replica's restart, the others name its old incarnation for a moment. So only a lasting difference is told. */
function unknownReplicaLogger(inSync: InSync, clock: Clock, log: Pick<OperatorLog, 'info' | 'warn'>): () => void {
  let since: number | undefined
  let isTold = false
  return () => {
    const reader = inSync.choice.readerOfUnknown(inSync.others, inSync.requiredWait.waitsFor)
    since = reader === undefined ? undefined : (since ?? clock.now())
    const isLasting = since !== undefined && clock.now() - since >= DIFFERENCE_MS
    if (isLasting === isTold) return
    isTold = isLasting
    if (reader === undefined) log.info('this process again knows all replicas that other processes read from')
    else
      log.warn(
        `commit wait holds each write for the whole ${inSync.boundMs} ms, because another process (${reader.by}) reads from a replica that this one does not list or cannot reach. List that replica here, or repair the connection`,
      )
  }
}

function ownProblem({ failure, isHidden }: InSync): string | undefined {
  const cost = 'So its writes wait for every replica, also for a dead one'
  if (isHidden)
    return `this process cannot publish its commit wait entry on the primary, for example because of a pooler. ${cost}. Connect it to the servers directly, or use sessions`
  if (failure?.isLasting !== true) return undefined
  return `this process cannot publish its entry of commit wait on the primary (${describeError(failure.cause)}). ${cost}, and it reads as with latest`
}

const ADVICE: Readonly<Record<OutOfSync['reason'], string>> = {
  unusable: 'Writes stop waiting for it unless other processes read from it, and it returns by itself',
  lagging: 'Writes stop waiting for it. Look for paused replay, a long query on it, or a broken connection to its primary',
  'not-waited-for': 'It serves few reads until every process lists it and waits for it',
}

function warningOf(node: Node, out: OutOfSync | undefined, inSync: InSync): string | undefined {
  const { boundMs, choice, others } = inSync
  const holds = `commit wait holds each write for the whole ${boundMs} ms`
  if (node.balanced && out === undefined && choice.entry(others).waitsFor.includes(choice.keyOf(node)))
    return `${holds}, because ${node.id} leads to several servers. List each server separately`
  if (out === undefined) return undefined
  const why = out.reason === 'not-waited-for' ? undefined : whyWaited(node, inSync)
  return `${node.id} is out of sync, because ${out.because}. ${why === undefined ? ADVICE[out.reason] : `Yet ${holds}: ${why}`}`
}

function whyWaited(node: Node, inSync: InSync): string | undefined {
  if (ownProblem(inSync) !== undefined)
    return 'this process cannot publish its commit wait entry. Repair the replica, or stop it and remove it'
  if (inSync.others.some(({ oldServers }) => oldServers !== undefined)) return 'another process runs Tidemark 0.2.0. Upgrade it'
  const isCutOff = inSync.choice.isCutOff(node, inSync.others)
  return isCutOff ? 'other processes still read from it. Repair the connection from this process' : undefined
}
