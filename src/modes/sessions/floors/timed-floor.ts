/**
 * Covers writes whose tokens may have expired in the client. Only a time is known: they were all acknowledged before it.
 * `http/cookies/expired-cookies.ts` finds that time, and has the argument. `redirect-floor.ts` does so for the rows that a
 * redirect has seen.
 *
 * Any position that the primary reported after that time includes these writes. The oldest such position is the session's
 * *floor*. Healthy replicas have long applied it, so it costs no query and no wait.
 *
 * **The floor is not part of the session's history.** It is looked up for each read, on the present primary's timeline. So it
 * survives `identify()`, the client needs no new token for it, and a failover does not report it as a lost write.
 *
 * **Without a sample,** the read asks the primary. If there is none, the read is served with the tokens that are left, and
 * its outcome says `eventual` (`fences/floors.ts`).
 */
import type { Position } from '../../../core/position/position.ts'
import { EMPTY_HISTORY, type History, joinHistories, UNCERTAIN_HISTORY } from '../token/history.ts'
import type { ObjectFloor } from './object-floor.ts'

/** See `PrimarySamples.after`. */
export type PositionAfter = (time: number, queried?: Position) => Position | undefined

/** What a floor with included objects stands for. If the positions of both parts are known, they replace the time. */
interface Parts {
  readonly objects: ObjectFloor
  /** The floor for all other reasons. It has no parts itself. */
  readonly rest?: TimedFloor | undefined
}

export class TimedFloor {
  /** Milliseconds since 1970. Never in the future. */
  readonly before: number
  /** The primary's answer to a query that the session has sent. */
  #queriedPosition: Position | undefined
  readonly #positionAfter: PositionAfter | undefined
  readonly #parts: Parts | undefined
  #joined: { readonly of: History; readonly floor: Position | undefined; readonly history: History } | undefined

  constructor(before: number, positionAfter: PositionAfter | undefined, parts?: Parts) {
    this.before = before
    this.#positionAfter = positionAfter
    this.#parts = parts
  }

  /** See `object-floor.ts`. `undefined`: the session has included no object. */
  get objects(): ObjectFloor | undefined {
    return this.#parts?.objects
  }

  /** This floor without the included objects. `undefined`: there is no other reason for it. */
  get withoutObjects(): TimedFloor | undefined {
    return this.#parts === undefined ? this : this.#parts.rest
  }

  /** `undefined`: no position is known to include the writes. */
  get floor(): Position | undefined {
    const queried = this.#queriedPosition
    return this.#positionOfParts ?? (this.#positionAfter === undefined ? queried : this.#positionAfter(this.before, queried))
  }

  get #positionOfParts(): Position | undefined {
    const ofObjects = this.#parts?.objects.position
    const rest = this.#parts?.rest
    return rest === undefined ? ofObjects : ofObjects && rest.floor?.join(ofObjects)
  }

  /** `position` answers a query that was sent after {@link before}. */
  noteAnswer(position: Position): void {
    this.#queriedPosition = position
  }

  /** Whether a token with this history makes its reader see the writes, even if that reader knows nothing of the floor. */
  areCoveredBy({ uncertain, writes }: History): boolean {
    const { floor } = this
    return uncertain || (floor !== undefined && writes.includes(floor))
  }

  /** `history` with the floor. It is uncertain if no floor is known. */
  addTo(history: History): History {
    const { floor } = this
    if (this.#joined?.of !== history || this.#joined.floor !== floor) {
      const added = floor === undefined ? UNCERTAIN_HISTORY : { ...EMPTY_HISTORY, writes: floor }
      this.#joined = { of: history, floor, history: this.areCoveredBy(history) ? history : joinHistories(history, added) }
    }
    return this.#joined.history
  }

  /** A floor that covers both. The later time is not enough if the token store may lower one of them. */
  join(other: TimedFloor): TimedFloor {
    const later = other.before > this.before ? other : this
    const [own, others] = [this.objects?.orElse(this.floor), other.objects?.orElse(other.floor)]
    const objects = own && others ? own.join(others) : (own ?? others)
    if (objects === undefined) return later

    const rest = laterOf(this.withoutObjects, other.withoutObjects)
    return new TimedFloor(later.before, this.#positionAfter, { objects, rest })
  }
}

/** A floor that covers both. */
export function laterOf(a: TimedFloor | undefined, b: TimedFloor | undefined): TimedFloor | undefined {
  return a === undefined || b === undefined || a === b ? (a ?? b) : a.join(b)
}
