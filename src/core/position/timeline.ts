/**
 * What an engine reports about a node, and the names of timelines.
 *
 * The core never talks to a database itself. An engine, the part for one kind of database, asks each node for its
 * position. It returns an {@link Observation}.
 */

/** A server's role in replication. */
export type Role = 'primary' | 'replica'

/** One node's response to a position query: its role, timeline and position. */
export interface Observation {
  /**
   * When the position query was sent, on this process's monotonic clock. The response describes the node at this moment or
   * later.
   */
  readonly sentAt: number
  /** When the response was complete, on this process's monotonic clock. */
  readonly receivedAt: number
  /** @internal When the connection that has given this response was first checked. Default: `sentAt`, as for a new one. */
  readonly connectedAt?: number | undefined
  readonly role: Role
  /** Whether a primary refuses writes for now. Its address may lead to a successor by now. Default false. */
  readonly isReadOnly?: boolean | undefined
  /** Identifies the replicated database system. Nodes of different systems never share a timeline. */
  readonly system: string
  /**
   * The node's timeline ID within its system. A promotion begins a timeline with a higher ID. `undefined` if the node did not
   * report it, in which case its position proves nothing.
   *
   * Two servers that are promoted independently of each other can choose the same ID. The later timeline is then renumbered
   * to follow the earlier one: 2.001 after 2.
   */
  readonly epoch: number | undefined
  /** The highest timeline ID that a replica has any record of, even while it follows no primary. Default: none. */
  readonly record?: number | undefined
  /**
   * The number of the newest decision about which server is the primary, if the node's data contain one.
   * Default: the number that the node reported earlier, unless it has restarted since.
   */
  readonly decided?: number | undefined
  /**
   * Identifies one uninterrupted run of the server, and is unique among servers. A restart or a rebuild begins a new
   * incarnation, whereas a promotion may keep it. Within one incarnation the applied position only grows, so a remembered
   * position is a safe lower bound.
   */
  readonly incarnation: string
  /**
   * Names the promotion that has made the node a primary, if the node has not restarted since. It distinguishes a second
   * promotion to the same `epoch` from a mere restart. Default: none, or not known.
   */
  readonly promotion?: string | undefined
  /** @internal The offset up to which the node had replayed at that promotion. Default: not reported in this answer. */
  readonly promotedAt?: bigint | undefined
  /** @internal When a primary has started, in seconds on its own clock. Default: not reported in this answer. */
  readonly startedAt?: number | undefined
  /** @internal Whether a server with GTIDs is known to have committed in this incarnation. Default false. */
  readonly hasCommittedSinceStart?: boolean | undefined
  /** @internal The server's wall clock while it answered, in milliseconds since 1970. Default: not reported in this answer. */
  readonly wallClockMs?: number | undefined
  /** @internal Whether a primary shows a commit only when synchronous standbys have it. Default: not reported in this answer. */
  readonly holdsCommits?: boolean | undefined
  /** @internal Who streams from a promoted server. Default: not reported in this answer. */
  readonly senders?: Senders | undefined
  /** @internal The process ID of a standby's WAL receiver. Default: it has none, or this answer does not report it. */
  readonly receiverPid?: string | undefined
  /** @internal Whether the server has a subscription for logical replication. Default: not reported in this answer. */
  readonly isSubscriber?: boolean | undefined
  /** On the timeline `epoch` of `system`: the offset up to which readers of this node see all writes. `undefined`: not known. */
  readonly applied: bigint | undefined
  /** @internal Up to which offset replicas can have a primary's log. Default: `applied`. */
  readonly flushed?: bigint | undefined
  /** @internal Where a replica's log ends, if that may be within the next record to apply. */
  readonly tornAt?: bigint | undefined
  /**
   * @internal The lag that a replica reports. The age of its last commit counts only if replay has stopped, because a quiet
   * primary makes that commit old, too. Infinity: replication has stopped at an unknown time. Default: not reported.
   */
  readonly replayAgeMs?: number | undefined
  /**
   * The server's reason, if it permanently refuses position queries. Then `applied` is never known. Such a primary serves
   * everything, and such a replica nothing. Default: it answers them.
   */
  readonly refusal?: string | undefined
  /**
   * The node's GTID set, for servers with GTIDs. Then `epoch` and `applied` are `undefined`, and `incarnation` must be the
   * same text in all processes. Default: the server has one log.
   */
  readonly executed?: Executed | undefined
}

/** @internal The replication connections of a promoted server. `failover/followers.ts` says what they prove. */
export interface Senders {
  /** How many there are, without those that are known to serve no standby. */
  readonly count: number
  /** How many of them were opened after the promotion. `undefined`: the user may not see that. */
  readonly sincePromotion: number | undefined
  /** The time of the last commit that the server has replayed, in seconds on the clock of the server that made it. */
  readonly lastReplayedAt: number | undefined
}

/** A number for each origin of commits, such as a server's UUID. A missing origin counts as 0. */
export type Vector = ReadonlyMap<string, bigint>

/** A server's GTID set. `executed.ts` says how positions name them. */
export interface Executed {
  /** The server's own name. It stays the same when the server restarts. */
  readonly server: string
  /** The `server` from which this one replicates. Default: none, or not known. */
  readonly source?: string | undefined
  /** @internal Whether the server is connected to `source` now. Default: it is not, or that is not known. */
  readonly isReceiving?: boolean | undefined
  /** @internal Whether it has commits that `source` has made itself, as a primary does and a relay does not. Default false. */
  readonly hasCommitsOfSource?: boolean | undefined
  /** @internal Whether its replication may have been stopped while its source was healthy, as for a backup. Default false. */
  readonly isSuspended?: boolean | undefined
  /** The origins under which this server numbers its own commits. The first is the usual one, and is always given. */
  readonly own: readonly string[]
  /** Readers see *every* commit up to these numbers. So a number after a gap does not count. */
  readonly applied: Vector
  /** Neither the server's readers nor its replicas have seen a greater number. This includes commits in flight. */
  readonly highest: Vector
  /** @internal The origins that a primary has replicated in the past without logging them, so that it cannot pass them on. */
  readonly unlogged?: readonly string[] | undefined
  /** Whether the server reports only the last number of each origin, so that a skipped commit does not show. Default false. */
  readonly hidesGaps?: boolean | undefined
}

/**
 * Returns a new number for a history that has reported `timelineId`, because another history already has that
 * number. The result is a fraction, such as 2.001 for 2. No promotion ever chooses a fraction.
 */
export function renumbered(timelineId: number): number {
  return Number((timelineId + 0.001).toFixed(3))
}

/** The name that positions use for the timeline `timelineId` of `system`. See `position.ts`. */
export function lineageOf(system: string, timelineId: number): string {
  return `${system}/${timelineId}`
}

/** MySQL's name, and PostgreSQL's. Tokens contain both, so they cannot change. */
const POSITIONLESS_TIMELINES = [lineageOf('mysql', 1), lineageOf('0', 1)]

/**
 * Whether the timeline is made up for a primary that reports no positions (`Observation.refusal`).
 *
 * It ends when the operator enables GTIDs or grants the position queries, which loses no write. All such servers share the name, so
 * it could not reveal a failover either. Its entries therefore count as preserved, and require nothing. No read becomes stale by
 * that, because a session with such an entry is uncertain until the primary has reported a real position.
 */
export function isPositionless(timeline: string): boolean {
  return POSITIONLESS_TIMELINES.includes(timeline)
}

/** The name for positions that were cut off from the end of `timeline`. No server writes a timeline 0. */
export function cutOffFrom(timeline: string): string {
  return lineageOf(timeline.slice(0, timeline.lastIndexOf('/')), 0)
}

/**
 * Splits the name of a history into the database system and the number of the history. `undefined` when
 * {@link lineageOf} did not make the name.
 */
export function splitTimeline(timeline: string): { readonly system: string; readonly timelineId: number } | undefined {
  const slash = timeline.lastIndexOf('/')
  const timelineId = Number(timeline.slice(slash + 1))
  return slash < 0 || !(timelineId >= 0 && timelineId <= Number.MAX_SAFE_INTEGER)
    ? undefined
    : { system: timeline.slice(0, slash), timelineId }
}

/** Whether `timeline` and `than` are histories of the same system, and `timeline` is the later one. */
export function isLater(timeline: string, than: string | undefined): boolean {
  // This function runs for every node with every answer. Comparing the texts first avoids parsing them in
  // almost all cases.
  if (than === undefined || timeline === than || !timeline.startsWith(than.slice(0, than.lastIndexOf('/') + 1))) return false
  const a = splitTimeline(timeline)
  const b = splitTimeline(than)
  return a !== undefined && b !== undefined && a.system === b.system && a.timelineId > b.timelineId
}

/** Whether a node's answer proves that the node had applied `timeline` up to `offset`. */
export function hadApplied({ system, epoch, applied }: Observation, timeline: string, offset: bigint): boolean {
  return epoch !== undefined && applied !== undefined && lineageOf(system, epoch) === timeline && applied >= offset
}

/**
 * Asks one node for its role, history and position. It must settle within `timeoutMs`. If it rejects, the node counts
 * as unreachable.
 */
export type Probe = (nodeId: string, timeoutMs: number) => Promise<Observation>

/** With GTIDs, a timeline's name begins with a hash of the source UUID, of this length (`executed.ts`). */
export const ORIGIN_CHARACTERS = 8

/** The part of a timeline's name that identifies the incarnation. `undefined`: {@link timelineIn} did not make the name. */
export function incarnationPart(timeline: string): string | undefined {
  return timeline[ORIGIN_CHARACTERS] === '.' ? timeline.slice(ORIGIN_CHARACTERS + 1) : undefined
}
