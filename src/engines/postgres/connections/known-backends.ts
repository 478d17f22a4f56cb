/**
 * Remembers the incarnation of each backend behind a pooler, for sessions that lose Tidemark's note (`pooler.ts`), as they
 * do if the pooler resets them after each transaction.
 *
 * A backend is identified by its process id and the postmaster's start. The start alone would hide a crash restart, which the
 * postmaster survives but no backend does. Entries expire, because the operating system reuses process ids in the end.
 */
import type { Clock } from '../../../core/support/clock.js'
import { RecentMap } from '../../../core/support/recent-map.js'
import type { Answerer } from '../server/answerer.js'
import { hasStartedAt } from '../server/position-query.js'

const MAX_BACKENDS = 2_000
const KEEP_MS = 60_000

export class KnownBackends {
  readonly #byPid = new RecentMap<number, { readonly incarnation: string; readonly seenAt: number }>(MAX_BACKENDS)
  readonly #clock: Clock

  constructor(clock: Clock) {
    this.#clock = clock
  }

  add({ pid, incarnation }: Answerer): void {
    this.#byPid.set(pid, { incarnation, seenAt: this.#clock.now() })
  }

  /** `startedAt`: the postmaster's start, in seconds since 1970. Returns `undefined` for a backend that was not seen lately. */
  incarnationOf(pid: number, startedAt: number): string | undefined {
    const known = this.#byPid.peek(pid)
    if (known === undefined || this.#clock.now() - known.seenAt > KEEP_MS) return undefined

    return hasStartedAt(known.incarnation, startedAt) ? known.incarnation : undefined
  }
}
