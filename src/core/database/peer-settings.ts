/**
 * Commit wait needs the same bound and the same servers in all processes. So each process shows its setting on the
 * primary while it is busy, and logs the settings that differ. Nothing switches by itself: which process is right, only
 * the operator knows.
 */
import { createHash } from 'node:crypto'
import type { Cluster } from '../cluster/cluster.js'
import type { Node } from '../cluster/node.js'
import type { WaitSetting } from '../execution/engine.js'
import type { Clock } from '../support/clock.js'
import type { OperatorLog } from './operator-log.js'

/** The pause between two comparisons. Milliseconds. */
const COMPARE_EVERY_MS = 5_000
/** A restart changes the fingerprint, and not in all processes at once. So it must differ in so many comparisons in a row. */
const FINGERPRINT_ROUNDS = 4
const FINGERPRINTS = 4_095

export const DANGER_OF_OTHER_SETTINGS = 'a process with a greater bound, or with one more replica, misses writes of the others'

export interface PeerContext {
  readonly cluster: Cluster
  readonly clock: Clock
  readonly log: Pick<OperatorLog, 'info' | 'warn'>
  /** See `Engine.shareSetting`. */
  share(primary: Node, own: WaitSetting): Promise<readonly WaitSetting[]>
}

/** Begins to compare, whenever the primary has answered a poll and it is time. Returns the function that ends this. */
export function comparePeers(boundMs: number, { cluster, clock, log, share }: PeerContext): () => void {
  let dueAt = Number.NEGATIVE_INFINITY
  let rounds = 0
  let told = ''
  const judge = (own: WaitSetting, all: readonly WaitSetting[]) => {
    const differing = all.filter(each => differ(own, each))
    rounds = differing.length === 0 ? 0 : rounds + 1
    const certain = differing.filter(each => rounds >= FINGERPRINT_ROUNDS || differ(own, { ...each, fingerprint: 0 }))
    const others = [...new Set(certain.map(each => describeSetting(each, own)))].sort().join('; ')
    if (others === told) return
    told = others
    if (others === '') return log.info('all processes have the same setting of commit wait again')
    log.warn(
      `commit wait has ${describeSetting(own)} in this process, and ${others} in another: ${DANGER_OF_OTHER_SETTINGS}. Give all the same commitWaitMs and the same servers`,
    )
  }
  const look = () => {
    const { primary } = cluster
    if (primary?.usable !== true || cluster.isIncomplete || clock.now() < dueAt) return
    dueAt = clock.now() + COMPARE_EVERY_MS
    const own = { boundMs, servers: cluster.nodes.length, fingerprint: fingerprintOf(cluster.nodes) }
    // The monitor tells of a primary that does not answer.
    share(primary, own).then(
      all => judge(own, all),
      () => {},
    )
  }
  look()
  return cluster.onChange(look)
}

/** Whether two processes with these settings can miss each other's writes, as far as the settings tell. */
export function differ(a: WaitSetting, b: WaitSetting): boolean {
  const areOtherServers = a.fingerprint !== 0 && b.fingerprint !== 0 && a.fingerprint !== b.fingerprint
  return a.boundMs !== b.boundMs || a.servers !== b.servers || areOtherServers
}

/** `beside`: a setting that the reader has just been told of. */
export function describeSetting(setting: WaitSetting, beside?: WaitSetting): string {
  const { boundMs, servers } = setting
  const areOthers = beside?.servers === servers && differ(beside, { ...setting, boundMs: beside.boundMs })
  return `${boundMs} ms and ${servers} server${servers === 1 ? '' : 's'}${areOthers ? ', not all of them the same' : ''}`
}

/** Names and addresses may differ between processes, and incarnations do not. */
function fingerprintOf(nodes: readonly Node[]): number {
  if (nodes.some(({ reachable }) => !reachable)) return 0
  const lives = nodes.map(({ balanced, incarnation }) => (balanced ? '' : incarnation)).sort()
  return 1 + (createHash('sha256').update(lives.join()).digest().readUInt32BE() % FINGERPRINTS)
}
