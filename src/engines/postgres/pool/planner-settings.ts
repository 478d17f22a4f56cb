/**
 * The planner's settings that a client has made before it keeps a connection.
 *
 * Some libraries tune each new client: PostGraphile sends `SET jit_optimize_above_cost = -1`. In a session every client
 * object is new. If that SET tied the client to the primary, such a library would never read from a replica.
 *
 * These settings change how a statement runs, and never what it means or may see. So the client carries them: each
 * connection gets them before the client's statement, and is reset afterwards. Every other SET ties the client.
 */
import { RecentMap } from '../../../core/support/recent-map.js'
import type { Lease } from '../connections/lease.js'
import { sendAndWait } from '../driver/driver.js'

const NAME = String.raw`jit|geqo|(?:jit|geqo|enable)_\w+|\w+_cost|\w+_collapse_limit|work_mem|effective_cache_size|plan_cache_mode|max_parallel_workers_per_gather`
/** A whole text that sets one of these to a constant. */
const SET = new RegExp(String.raw`^\s*set\s+(?:session\s+)?(${NAME})(?:\s*=\s*|\s+to\s+)(?:'[\w .+-]*'|[+-]?[\w.]+)[\s;]*$`, 'i')
const MAX_ACCEPTED = 100

/** For each database, the texts that its primary has accepted. */
const accepted = new WeakMap<object, RecentMap<string, true>>()

export function setsPlanner(text: string | undefined): text is string {
  return text !== undefined && SET.test(text)
}

/** Whether the primary of `database` has accepted this text. Only a server can tell whether a value is valid. */
export function isAccepted(database: object, text: string): boolean {
  return accepted.get(database)?.peek(text) === true
}

export function noteAccepted(database: object, text: string): void {
  if (!accepted.has(database)) accepted.set(database, new RecentMap(MAX_ACCEPTED))
  accepted.get(database)!.set(text, true)
}

export class PlannerSettings {
  /** The newest SET for each name. */
  readonly #texts = new Map<string, string>()

  add(text: string): void {
    this.#texts.set(SET.exec(text)![1]!.toLowerCase(), text)
  }

  /** Never rejects. On a broken connection, the statement that follows gets the error. */
  async applyTo(lease: Lease): Promise<void> {
    lease.uses('any')
    await sendAndWait(lease.connection, [...this.#texts.values()].join(';')).catch(() => {})
  }
}
