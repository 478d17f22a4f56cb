/**
 * Decides whether a writable server that replicates is the active server of a pair (`server/pair.ts`), and so a primary.
 *
 * **The danger.** By its own answers, the active server looks like an ordinary replica whose `read_only` is off. Writes to such
 * a replica never reach the primary. Neither a recent change of `read_only` nor the lack of another primary tells the two apart:
 * an operator may turn `read_only` off by mistake, and the source may be down or in maintenance.
 *
 * **The rule.** A server *becomes* active only on its source's word. After the server has answered that it is writable, the
 * source must answer that it is read-only, and that it replicates from this server. An ordinary replica's source never says
 * that, and a dead source says nothing. So if the active server fails, the passive one is promoted like any replica, by
 * stopping its replication.
 *
 * **Both may be writable all the time,** and then `read_only` on the declared primary is for a backup, although it looks like a
 * switchover. So a process that has seen both writable switches only to a server that it has seen read-only, or has used before.
 * Any other process cannot know, and uses the other server meanwhile. All agree again afterwards, because the declared primary is
 * the primary whenever it is writable. That also holds if the backup stops the passive server's replication instead.
 *
 * **Two servers are never active at once in one process,** because the answer that makes one active shows the other read-only,
 * which ends that one's turn. A process that has not noticed a switchover yet sends its writes to a server that refuses them.
 *
 * **The active server stays** while it is writable, and has neither restarted nor changed its source. Otherwise the passive
 * server's failure, or its stopped replication, would end all writes. It also stays if both become writable, unless the other
 * is the declared primary. It is an ordinary replica as soon as its source is promoted, or is no longer set to replicate from it.
 *
 * **An active server is only a candidate.** `core/failover/choose-primary.ts` still decides between it and a promoted third
 * server, and the comparison of GTIDs reports writes that it had not applied when it took over.
 *
 * **Known limit.** A new process has no such memory. While the passive server is down, stopped or writable, it uses the
 * active one only if that is the declared primary (`observer.ts`).
 */
import type { Cluster } from '../../../../core/cluster/cluster.ts'
import type { Node } from '../../../../core/node/node.ts'
import type { Row } from '../../server/internal-queries.ts'
import {
  hasOwnCommits,
  isActiveBeside,
  lacksCommitsOf,
  type Member,
  mayBePassiveBeside,
  mayReplicateFrom,
  memberOf,
  replicateFromEachOther,
  replicatesFrom,
} from '../../server/pair.ts'
import { incarnationOf } from '../../server/positions.ts'
import type { Replication } from '../../server/replication.ts'

/** Another node of the cluster. */
export interface PairPeer {
  readonly node: Node
  readonly pair: PairWatch
  /** Queries the server, and passes the answer to its {@link PairWatch.note}. False if it does not answer soon. */
  refreshPair(): Promise<boolean>
}

export interface PairContext {
  readonly node: Node
  readonly cluster: Pick<Cluster, 'appointed' | 'primary' | 'timeline'>
  peers(): readonly PairPeer[]
}

export class PairWatch {
  readonly #context: PairContext
  /** The server's last answer. */
  #member: Member | undefined
  /** The server's last answer while it replicated. */
  #whileFollowing: Member | undefined
  #incarnation: string | undefined
  /** Whether the monitor has rested since that answer, which may therefore be of any age. */
  #isOutdated = false
  #isActive = false
  /** Whether this process has seen the server read-only, or as its primary. */
  #mayTakeOver = false
  /** Whether this process has seen the server writable while its source was, too. */
  #wasWritableBesideSource = false
  readonly #awaitingAnswer: (() => void)[] = []

  constructor(context: PairContext) {
    this.#context = context
  }

  /** Records an answer of this server. `row`: the answer to `POSITION`. */
  note(row: Row, replication: Replication): void {
    const incarnation = incarnationOf(row)
    const before = incarnation === this.#incarnation ? this.#member : undefined
    // The application's user may not see the channels that the monitor's user has seen.
    const member = memberOf(row, replication.hasChannel === undefined && before !== undefined ? before : replication)
    this.#isActive &&= member.isWritable && member.source === before?.source
    this.#mayTakeOver ||= !member.isWritable || this.#context.cluster.primary === this.#context.node
    this.#member = member
    if (member.follows) this.#whileFollowing = member
    this.#incarnation = incarnation
    this.#isOutdated = false
    for (const resolve of this.#awaitingAnswer.splice(0)) resolve()
  }

  rest(): void {
    this.#isOutdated = true
  }

  /**
   * Whether this server has taken writes that its read-only source lacks, as the active server does while the passive one's
   * replication is stopped. The source must not count as a primary in maintenance then.
   *
   * `row`: an answer to `POSITION` that was asked for this purpose. The last noted one may be older, and lack a commit.
   */
  hasLeftBehind(source: Member, row: Row): boolean {
    return !this.#context.node.balanced && mayBePassiveBeside(source, { ...this.#member!, row })
  }

  /** The server's last answer, with the channels that the monitor's user has seen. */
  get member(): Member | undefined {
    return this.#member
  }

  /** Whether this server, which has just answered that it is writable and replicates, is active. Never rejects. */
  async isActive(): Promise<boolean> {
    const { node, cluster } = this.#context
    const own = this.#member!
    if (node.balanced || own.source === undefined || (cluster.appointed ?? node) !== node) {
      this.#isActive = false
      return false
    }

    const answered = await this.#querySources(own)
    // Another connection may have brought a newer answer meanwhile.
    const latest = this.#member!
    const isWritableNow = ({ pair }: PairPeer) => pair.#member!.isWritable && !pair.#isOutdated
    this.#wasWritableBesideSource ||= latest.isWritable && this.#sourcesOf(latest).some(isWritableNow)

    const endsTurn = ({ node, pair }: PairPeer) =>
      hasLeft(pair.#member!, latest) || (node.declaredPrimary && pair.#member!.isWritable)
    if (this.#isActive) this.#isActive = !this.#sourcesOf(latest).some(endsTurn)
    else this.#isActive = this.#mayBecomeActive && answered.some(({ pair }) => isActiveBeside(latest, pair.#member!))
    return this.#isActive
  }

  /** Whether this server is a primary only as the active server beside `source`. */
  isActiveOver(source: Member): boolean {
    return this.#isActive && this.#member!.source === source.server
  }

  /** Whether this read-only server has a writable partner that does not take over, as during a backup. */
  get isInMaintenance(): boolean {
    const own = this.#member!
    const staysPassive = ({ pair }: PairPeer) =>
      pair.#member!.isWritable && !pair.#mayBecomeActive && replicateFromEachOther(own, pair.#member!)
    return this.#sourcesOf(own).some(staysPassive)
  }

  /**
   * Whether this writable server, whose replication is stopped, is the passive partner of the writable declared primary. After a
   * failover the two may have the same channels, but then this server has taken writes, and has all of the other's. A process that
   * has slept through the failover still has the old primary, so its choice counts only if this server has taken no write since.
   */
  get isPaused(): boolean {
    const own = this.#member!
    const declared = this.#possiblePartner
    const other = declared && !declared.pair.#isOutdated ? declared.pair.#member : undefined
    if (other === undefined || !other.isWritable || !replicatesFrom(other, own) || !mayReplicateFrom(own, other)) return false
    if (!hasOwnCommits(own) || mayBePassiveBeside(own, other)) return true

    const earlier = this.#whileFollowing
    return this.#context.cluster.primary === declared!.node && earlier !== undefined && !lacksCommitsOf(earlier, own)
  }

  /**
   * Resolves when {@link isPaused} has a recent answer of the declared primary, or that server has failed. It does not wait for
   * the whole query, because the check of a new connection there may in turn wait for this server.
   */
  async awaitPartner(): Promise<void> {
    const declared = this.#possiblePartner
    if (declared === undefined) return
    const { pair } = declared
    if (pair.#member !== undefined && !pair.#isOutdated) return
    await Promise.race([new Promise<void>(resolve => pair.#awaitingAnswer.push(resolve)), declared.refreshPair()])
  }

  get #possiblePartner(): PairPeer | undefined {
    if (this.#context.node.balanced || this.#member!.hasChannel !== true) return undefined
    return this.#peers.find(({ node }) => node.declaredPrimary && node.health.unanswered === 0)
  }

  get #mayBecomeActive(): boolean {
    return this.#mayTakeOver || !this.#wasWritableBesideSource || this.#context.cluster.timeline === undefined
  }

  /** Behind a balanced address, two answers may come from two servers. */
  get #peers(): readonly PairPeer[] {
    return this.#context.peers().filter(({ node }) => !node.balanced)
  }

  /** The nodes at which the server's source has answered. A server may have several addresses. */
  #sourcesOf({ source }: Member): readonly PairPeer[] {
    return this.#peers.filter(({ pair }) => source !== undefined && pair.#member?.server === source)
  }

  /**
   * Queries the source if its answer may change the verdict, and returns the nodes that have answered. Steady polls query
   * nothing, so a slow source delays neither an active server's polls nor those of an ordinary replica.
   */
  async #querySources(own: Member): Promise<readonly PairPeer[]> {
    const sources = this.#sourcesOf(own)
    const mayChange = !this.#isActive && this.#mayBecomeActive
    const mayMatter = ({ pair }: PairPeer) =>
      pair.#isOutdated ? replicatesFrom(pair.#member!, own) : mayChange && isActiveBeside(own, pair.#member!)
    const unknown = () => this.#peers.filter(({ pair }) => pair.#member === undefined)
    const peers = (sources.length > 0 ? sources.filter(mayMatter) : unknown()).filter(({ node }) => node.health.unanswered === 0)

    const hasAnswered = await Promise.all(peers.map(peer => peer.refreshPair()))
    return peers.filter((_, index) => hasAnswered[index])
  }
}

/** Whether the passive server was promoted, or is no longer set to replicate from the active one. */
function hasLeft(passive: Member, active: Member): boolean {
  if (passive.hasChannel === undefined) return false
  return (passive.isWritable && !passive.follows) || !mayReplicateFrom(passive, active)
}
