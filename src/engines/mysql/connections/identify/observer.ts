/**
 * Turns a server's answers into observations, and decides its role.
 *
 * MySQL has no role. A server is a primary if it takes writes and replicates from nobody. Three cases need the
 * configuration as well, because a plain pool on the declared primary works in each of them:
 *
 * - The declared primary replicates, from a partner or from an older system. It is the primary unless another node is.
 * - A replica is not read-only, and our user may not ask whether it replicates. While it has no commit of its own, it
 *   is a replica.
 * - Without GTIDs, nothing tells a promotion from a careless replica. The declared primary stays.
 *
 * If two servers replicate from each other and only one is writable, that one is the primary (`pair-watch.ts`).
 *
 * A primary that is read-only for maintenance stays the primary: it has every write, so it serves reads, and refuses
 * writes by itself. But a switchover begins in the same way. So it stays only while every other node answers that it
 * still replicates from it, and they are asked again before each use of a connection (`MysqlNode.acquired`).
 */
import type { Cluster } from '../../../../core/cluster/cluster.ts'
import type { Node } from '../../../../core/node/node.ts'
import type { Observation, Role } from '../../../../core/position/timeline.ts'
import type { Clock } from '../../../../core/time/clock.ts'
import { isServerError } from '../../driver/driver-errors.ts'
import { type Filter, queryLogFilters } from '../../server/filters.ts'
import { GROUP, type Row, type RunQuery, variablesIn } from '../../server/internal-queries.ts'
import { isWritable, type Member } from '../../server/pair.ts'
import { doubtfulOrigins, executedOf, incarnationOf, refusalOf, type Surroundings, SYSTEM } from '../../server/positions.ts'
import { queryReplication, type Replication, replayAgeMsOf } from '../../server/replication.ts'
import { holdsCommits } from '../../server/semi-sync.ts'
import { LogStartWatch } from './log-start-watch.ts'
import { type PairPeer, PairWatch } from './pair-watch.ts'
import { queryPositionRow } from './server-start.ts'

/** While a server's life and `read_only` stay, it is asked again for its source and its group after these times. */
export const REPLICATION_MS = 250
const GROUP_MS = 10_000

/** Another node of the cluster. */
export interface Peer extends PairPeer {
  readonly spec: { readonly declaredPrimary?: boolean }
  /** Whether it takes writes. With `alone`: and is not known to replicate. False if it does not answer soon. */
  takesWrites(alone: boolean): Promise<boolean>
  /**
   * Whether it replicates from this read-only server, as far as the user may see, and has not left it behind as the active
   * server of a pair. False if it does not answer soon.
   */
  replicatesFrom(server: Member): Promise<boolean>
}

export interface ObserverContext {
  readonly node: Node
  readonly isDeclared: boolean
  readonly cluster: Cluster
  readonly clock: Clock
  peers(): readonly Peer[]
}

interface Facts extends Replication {
  /** The life of the server, and whether it was read-only. */
  readonly state: string
  readonly queriedAt: number
  readonly group: Row
  readonly groupQueriedAt: number
  readonly logFilters?: readonly Filter[] | undefined
}

const ALONE: Facts = { state: '', follows: undefined, group: {}, queriedAt: 0, groupQueriedAt: 0, filters: [], logFilters: [] }

export class Observer {
  readonly pair: PairWatch
  readonly #context: ObserverContext
  readonly #logStart: LogStartWatch
  #facts = ALONE
  /** The life in which the server was seen read-only. If it takes writes in that life, it was promoted. */
  #readOnlyIn: string | undefined
  /** The life in which the server took writes beside the declared primary. */
  #carelessIn: string | undefined

  /** The life in which the server was the primary, unless another one has been since. */
  #primaryIn: string | undefined
  /** The last answer. */
  #last: { readonly role: Role; readonly isWritable: boolean } | undefined

  constructor(context: ObserverContext) {
    this.#context = context
    this.pair = new PairWatch(context)
    this.#logStart = new LogStartWatch(context.clock)
  }

  /**
   * Whether the server is a read-only primary. The cluster's view counts too: it may get the answer that ends the role late, or
   * drop it for one that was sent later, and until then it sends reads here.
   */
  get isResting(): boolean {
    const last = this.#last
    return last?.isWritable === false && (last.role === 'primary' || this.#context.node.role === 'primary')
  }

  /** `row`: the answer to `POSITION` or `CHECK`, which was sent at `sentAt`. Further internal queries go by `query`. */
  async observe(query: RunQuery, row: Row, sentAt: number): Promise<Observation> {
    const receivedAt = this.#context.clock.now()
    const incarnation = row.life === undefined ? this.#context.node.id : incarnationOf(row)
    const facts = await this.#factsOf(query, row)
    const role = await this.#roleOf(row, incarnation, facts)
    if (role === 'primary') this.#primaryIn = incarnation
    this.#last = { role, isWritable: isWritable(row) }

    const known = { sentAt, receivedAt, incarnation, role }
    if (doubtfulOrigins(row, this.#surroundings(known, facts)).length > 0) await this.#logStart.refresh(query, row)
    return { ...this.describe(row, known, facts), replayAgeMs: replayAgeMsOf(facts) }
  }

  /**
   * As {@link observe}, for the position that reads with `latest` wait for. A primary that is still writable in the same life keeps
   * its role without further queries, each of which would cost those reads a round trip.
   *
   * This answer never decides a role, and is not recorded as evidence for one. If the server has begun to replicate, the next
   * poll finds that. Until then the cluster reads from this server anyway, and a replica at its position is no older.
   */
  async observeForReads(query: RunQuery, row: Row, sentAt: number): Promise<Observation> {
    const incarnation = incarnationOf(row)
    const wasWritablePrimary = this.#last?.role === 'primary' && this.#last.isWritable && this.#primaryIn === incarnation
    if (!wasWritablePrimary || !isWritable(row)) return this.observe(query, row, sentAt)

    return this.describe(row, { sentAt, receivedAt: this.#context.clock.now(), incarnation, role: 'primary' })
  }

  /** The observation of a server whose life and role are known. */
  describe(
    row: Row,
    known: Pick<Observation, 'sentAt' | 'receivedAt' | 'incarnation' | 'role'>,
    facts = this.#facts,
  ): Observation {
    const around = this.#surroundings(known, facts)
    const refusal = refusalOf(row, around)
    const seen = {
      ...known,
      system: SYSTEM,
      applied: undefined,
      isReadOnly: around.isPrimary && !isWritable(row),
      wallClockMs: row.clock == null ? undefined : Number(row.clock) * 1_000,
      holdsCommits: holdsCommits(facts.group),
    }
    return refusal === undefined
      ? { ...seen, epoch: undefined, executed: executedOf(row, around), hasCommittedSinceStart: Number(row.commits) > 0 }
      : { ...seen, epoch: 1, refusal }
  }

  #surroundings({ role, incarnation }: Pick<Observation, 'role' | 'incarnation'>, facts: Facts): Surroundings {
    const isPrimary = role === 'primary'
    const ofPrimary = this.#context.cluster.numbering?.term?.last.executed
    return {
      isPrimary,
      source: isPrimary && !facts.follows ? undefined : facts.source,
      isReceiving: facts.isReceiving,
      // Turning `read_only` off is no part of a backup.
      isSuspended: facts.isSuspended && this.#readOnlyIn !== incarnation,
      group: facts.group,
      ofPrimary,
      servers: ofPrimary?.unlogged?.length ? this.#servers : undefined,
      logStart: this.#logStart.of(incarnation),
    }
  }

  /** See {@link Surroundings.servers}. */
  get #servers(): readonly string[] | undefined {
    const servers = this.#context.cluster.nodes
      .filter(({ balanced }) => !balanced)
      .map(({ position }) => position.executed?.server)
    return servers.every(server => server !== undefined) ? servers : undefined
  }

  /** The filters of the server's channels, and of its binary log. `undefined`: the user may not ask. */
  get filters(): Pick<Facts, 'filters' | 'logFilters'> {
    return this.#facts
  }

  /** The last answer to `GROUP`. */
  get variables(): Row {
    return this.#facts.group
  }

  /** See {@link Peer.takesWrites}. */
  async takesWrites(query: RunQuery, alone: boolean): Promise<boolean> {
    const row = await queryPositionRow(query)
    return isWritable(row) && !(alone && (await this.#factsOf(query, row)).follows)
  }

  /** See {@link Peer.replicatesFrom}. */
  async replicatesFrom(query: RunQuery, member: Member): Promise<boolean> {
    const { server } = member
    const row = await queryPositionRow(query)
    const { follows, source = server } = await this.#factsOf(query, row)
    return (follows ?? !isWritable(row)) && source === server && !this.pair.hasLeftBehind(member, row)
  }

  /** See {@link PairPeer.refreshPair}. */
  async refreshPair(query: RunQuery): Promise<void> {
    await this.#factsOf(query, await queryPositionRow(query))
  }

  /** Whether a read-only server is still the primary. */
  async #staysPrimary(incarnation: string, { follows, group }: Facts): Promise<boolean> {
    const { node, cluster, isDeclared, peers } = this.#context
    const isReplaced = (cluster.appointed ?? node) !== node || peers().some(peer => peer.node.role === 'primary')
    // A group chooses its own primary, and makes the others read-only.
    if (isReplaced || (follows && !this.pair.isInMaintenance) || node.balanced || group.group_replication_group_name) {
      this.#primaryIn = undefined
      return false
    }
    const isFirst = isDeclared && cluster.timeline === undefined && follows === false
    if (this.#primaryIn !== incarnation && !isFirst && !(isDeclared && peers().length === 0)) return false
    const server = this.pair.member!
    return !(await Promise.all(peers().map(peer => peer.replicatesFrom(server)))).includes(false)
  }

  async #factsOf(query: RunQuery, row: Row): Promise<Facts> {
    const facts = await this.#recentFacts(query, row)
    this.pair.note(row, facts)
    return facts
  }

  async #recentFacts(query: RunQuery, row: Row): Promise<Facts> {
    const queriedAt = this.#context.clock.now()
    // With one node there is nothing to route, so its first statement need not wait for these internal queries.
    if (this.#context.peers().length === 0) return ALONE

    const state = `${row.life} ${row.read_only}`
    const known = this.#facts.state === state ? this.#facts : undefined
    if (known !== undefined && queriedAt - known.queriedAt < REPLICATION_MS) return known

    const keepsGroup = known !== undefined && queriedAt - known.groupQueriedAt < GROUP_MS
    const group = keepsGroup ? known.group : variablesIn(row.own === undefined ? [] : await query(GROUP))
    // Only a restart changes the filter of the binary log.
    const logFilters = known?.logFilters ?? (keepsGroup ? undefined : await queryLogFilters(query, row, isServerError))
    const replication = await queryReplication(query, row, isServerError)
    this.#facts = {
      ...replication,
      state,
      queriedAt,
      logFilters,
      group,
      groupQueriedAt: keepsGroup ? known.groupQueriedAt : queriedAt,
    }
    return this.#facts
  }

  /** Whether no other node is the primary. The active server of this server's pair gives way at its next poll. */
  async #hasNoRival(): Promise<boolean> {
    const own = this.pair.member!
    const leads = async (peer: Peer) => {
      const { node, pair } = peer
      if (node.role !== undefined) return node.role === 'primary' && !pair.isActiveOver(own)
      return (await peer.takesWrites(true)) && !pair.isPaused
    }
    return !(await Promise.all(this.#context.peers().map(leads))).includes(true)
  }

  async #roleOf(row: Row, incarnation: string, facts: Facts): Promise<Role> {
    const { node, cluster, isDeclared, peers } = this.#context
    if (!isWritable(row)) {
      this.#readOnlyIn = incarnation
      return (await this.#staysPrimary(incarnation, facts)) ? 'primary' : 'replica'
    }

    const { follows, group } = facts
    if (cluster.appointed === node) return 'primary'

    if (follows) {
      // Both may wait for a silent peer, and two such waits in a row would use up the poll's time.
      const reasons = await Promise.all([this.pair.isActive(), isDeclared && this.#hasNoRival()])
      return reasons.includes(true) ? 'primary' : 'replica'
    }

    await this.pair.awaitPartner()
    if (this.pair.isPaused) return 'replica'

    const declared = peers().find(peer => peer.spec.declaredPrimary && peer.node.role !== 'replica')
    if (declared === undefined || this.#readOnlyIn === incarnation || (node === cluster.primary && node.role === 'primary'))
      return 'primary'

    const around = { isPrimary: true, group }
    if (refusalOf(row, around) === undefined) {
      const { own, highest } = executedOf(row, around)
      if (follows === false || own.some(origin => highest.has(origin))) return 'primary'
    }

    if (this.#carelessIn !== incarnation && !(await declared.takesWrites(false))) return 'primary'
    this.#carelessIn = incarnation
    return 'replica'
  }
}
