/**
 * Pauses logins at a replica that has too many connections. A client's own pause is not enough, because many applications connect
 * once per request. The limit may be a role's or a database's, so the pause applies only to the same user and database.
 */
import type { FailedSetups } from '../../core/execution/failed-setups.ts'
import type { Node } from '../../core/node/node.ts'
import { RecentMap } from '../../core/support/recent-map.ts'
import type { Clock } from '../../core/time/clock.ts'
import type { Login } from '../login/open-server.ts'

const FIRST_PAUSE_MS = 250
const MAX_PAUSE_MS = 5_000
const MAX_PAUSES = 1_000

interface Pause {
  readonly lengthMs: number
  readonly until: number
  readonly refusal: unknown
}

const keyOf = ({ id }: Node, { user, database }: Login) => JSON.stringify([id, user, database])

export class FullReplicas {
  readonly #clock: Clock
  readonly #failedSetups: FailedSetups
  readonly #pauses = new RecentMap<string, Pause>(MAX_PAUSES)

  constructor(clock: Clock, failedSetups: FailedSetups) {
    this.#clock = clock
    this.#failedSetups = failedSetups
  }

  /** During a pause, throws the server's last refusal. */
  throwIfPaused(replica: Node, login: Login): void {
    const pause = this.#pauses.peek(keyOf(replica, login))
    if (pause !== undefined && this.#clock.now() < pause.until) throw pause.refusal
  }

  /** The pause doubles while the refusals continue. Logins that fail together count once. */
  noteRefusal(replica: Node, login: Login, refusal: unknown): void {
    const key = keyOf(replica, login)
    const now = this.#clock.now()
    const last = this.#pauses.peek(key)
    if (last !== undefined && now < last.until) return

    const continues = last !== undefined && now - last.until < MAX_PAUSE_MS
    const lengthMs = continues ? Math.min(MAX_PAUSE_MS, last.lengthMs * 2) : FIRST_PAUSE_MS
    this.#pauses.set(key, { lengthMs, until: now + lengthMs, refusal })
    this.#failedSetups.log(replica, refusal, { isFull: true })
  }
}
