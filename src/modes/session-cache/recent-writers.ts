/** Remembers when users last wrote in this process, so that a session can tell whether another one has written beside it. */

import { RecentMap } from '../../core/support/recent-map.ts'
import type { Clock } from '../../core/time/clock.ts'

/** A user is forgotten only after this many others have written, which few requests outlast. */
const MAX_USERS = 10_000

interface LastWrites {
  readonly writer: object
  readonly at: number
  /** The last write of any other writer. */
  readonly othersAt: number
}

export class RecentWriters {
  readonly #byUser = new RecentMap<string, LastWrites>(MAX_USERS)
  readonly #clock: Clock

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** `writer` identifies a session together with its forks. */
  add(user: string, writer: object): void {
    this.#byUser.set(user, { writer, at: this.#clock.now(), othersAt: this.lastWriteBeside(user, writer) })
  }

  /** When another session of `user` last wrote. `-Infinity`: none is known to have. */
  lastWriteBeside(user: string, writer: object): number {
    const last = this.#byUser.peek(user)
    if (last === undefined) return Number.NEGATIVE_INFINITY
    return last.writer === writer ? last.othersAt : last.at
  }
}
