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
import type { Statement } from '../statement/index.js'

const NAME =
  /^(jit|geqo|(jit|geqo|enable)_\w+|\w+_cost|\w+_collapse_limit|work_mem|effective_cache_size|plan_cache_mode|max_parallel_workers_per_gather)$/
const MAX_ACCEPTED = 100

/** For each database, the texts that its primary has accepted, each with its command tag. */
const accepted = new WeakMap<object, RecentMap<string, string>>()

/** The name of the setting, if the whole text is one SET or RESET of a planner's setting for the session. */
export function plannerSettingOf({ kind, isMulti, sets: [change] }: Statement): string | undefined {
  return kind === 'session' && !isMulti && change?.isLocal === false && NAME.test(change.name ?? '') ? change.name : undefined
}

/** The command tag with which the primary of `database` has accepted this text. Only a server can tell whether a value is valid. */
export function acceptedAs(database: object, text: string): string | undefined {
  return accepted.get(database)?.peek(text)
}

export function noteAccepted(database: object, text: string, command: string): void {
  if (!accepted.has(database)) accepted.set(database, new RecentMap(MAX_ACCEPTED))
  accepted.get(database)!.set(text, command)
}

export class PlannerSettings {
  /** The newest SET for each name. */
  readonly #texts = new Map<string, string>()

  add(name: string, text: string): void {
    this.#texts.set(name, text)
  }

  /** If it rejects, the client's statement must not run on this connection. */
  async applyTo(lease: Lease): Promise<void> {
    lease.uses('any')
    // A text may end in a comment.
    await sendAndWait(lease.connection, [...this.#texts.values()].join('\n;'))
  }
}
