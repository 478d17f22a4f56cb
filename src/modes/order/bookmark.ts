/** What one caller has seen, and on which server. `order/callers.ts` has the rule that uses it. */
import type { Node } from '../../core/node/node.ts'
import type { Source } from '../../core/node/source.ts'
import type { FencePosition } from '../../core/routing/fence.ts'
import type { Requester } from '../../core/walk/walk.ts'
import { FailedWaits } from '../sessions/session/failed-waits.ts'

/**
 * A position of the primary that includes all that any server had shown up to some moment. It is empty until a position
 * query that was sent after that moment has its answer. Any later answer will do as well.
 */
export interface Ceiling {
  position?: (FencePosition & { readonly incarnation: string | undefined }) | undefined
}

export interface Seen {
  /** The server of the last answer. */
  readonly source: Source
  /** Includes every answer. */
  readonly all: Ceiling
  /** Includes the answers of all other servers. `undefined`: there were none. */
  readonly elsewhere: Ceiling | undefined
}

export class Bookmark {
  /** Each answer replaces it. So a read can keep the one with which it began. */
  seen: Seen | undefined
  /** The servers whose rows are reaching the caller now, by a cursor or a stream. */
  streams: Set<Source> | undefined
  /** The replica that serves the caller whenever it can. Safety depends neither on this nor on the fields below. */
  replica: Node | undefined
  /** How many reads the ladder has routed since a statement needed the primary, and how many before that statement. */
  run = 0
  lastRun = 0
  /** After a wait in vain, the caller does not wait again before this time. */
  waitsFrom = Number.NEGATIVE_INFINITY
  /** For an HTTP request: how long it has been reading, and up to which time that is counted. */
  readingMs = 0
  countedUntil: number | undefined
  /** For an HTTP request: the highest lag that it has met. A single estimate can be far too low, and a wait by it would fail. */
  lagMs = 0
  /** For an HTTP request: when it may next query a ceiling that it does not wait for. */
  queriesFrom = Number.NEGATIVE_INFINITY
  /** The rounds of `Spread` in which the caller has read first and last. */
  firstRound: number | undefined
  round: number | undefined
  /** With the next two fields, see {@link Requester}. */
  departure: Requester['departure']
  staysUntil = Number.NEGATIVE_INFINITY
  waitAllowance: Requester['waitAllowance']
  /** What Tidemark's choices of servers have shown to the session's HTTP request: see `order/request-order.ts`. */
  ofRequest: Bookmark | undefined
  /** For the proxy, which sees no response: whether the session has lasted too long to be a request. */
  isLongLived: (() => boolean) | undefined
  #failedWaits: FailedWaits | undefined

  /** The writes of other regions for which the caller has waited in vain. */
  get failedWaits(): FailedWaits {
    this.#failedWaits ??= new FailedWaits()
    return this.#failedWaits
  }

  /** This caller reads for `other` in a remote region, so its waits count as those of `other`. */
  shareFailedWaits(other: Bookmark): void {
    this.#failedWaits = other.failedWaits
  }

  /** Notes an answer that has arrived. `all` must include it, and all earlier ones. */
  saw(source: Source, all: Ceiling): void {
    this.seen = { source, all, elsewhere: neededOn(source, this.seen) }
  }

  /** From now on the caller has also seen all that `other` has. */
  include({ seen, replica }: Bookmark): void {
    if (seen === undefined || seen === this.seen) return
    const all = {}
    this.seen = { source: seen.source, all, elsewhere: seen.elsewhere ? all : neededOn(seen.source, this.seen) }
    this.replica ??= replica
  }
}

/** What a server must have applied, so that it shows nothing older than `seen`. `undefined`: nothing. */
export function neededOn({ node, incarnation }: Source, seen: Seen | undefined): Ceiling | undefined {
  const isSame = incarnation !== undefined && node === seen?.source.node && incarnation === seen.source.incarnation
  return isSame ? seen.elsewhere : seen?.all
}
