/**
 * The settings that a client takes from one connection to the next.
 *
 * Libraries set up each client that they have not seen: Prisma sets `DateStyle`, and PostGraphile tunes the planner. In a
 * session every client object is new. If that pinned the client, such a library would never read from a replica.
 *
 * These settings change neither which object a name means nor which privileges a statement has. So routing holds with
 * any value. They are made for one transaction, in the request of the client's statement (`driver/plan.ts`). That takes no
 * round trip and no reset, and the next user of the connection cannot get them, even through a pooler.
 *
 * `search_path` is the exception: it may travel only with the value that connections start with (`starting-path.ts`).
 */
import type { ClientStatement } from '../../../sql/pool/held-connection.ts'
import type { PostgresTypes } from '../../postgres-types.ts'
import { literal, parseSearchPath } from '../../statement/index.ts'
import type { Operand } from '../../statement/text/constant-settings.ts'
import { settingName } from '../../statement/text/session-use.ts'
import { valuesOf } from './local-settings.ts'

const TRAVELS = new RegExp(
  `^(${[
    'datestyle|intervalstyle|timezone|extra_float_digits|bytea_output|client_min_messages',
    '(statement|lock|transaction|idle_in_transaction_session)_timeout',
    String.raw`jit|geqo|(jit|geqo|enable)_\w+|\w+_cost|\w+_collapse_limit`,
    'work_mem|effective_cache_size|plan_cache_mode|max_parallel_workers_per_gather',
  ].join('|')})$`,
)

const SEARCH_PATH = 'search_path'

/** The value `null` is the connection's default. */
type Setting = readonly [name: string, value: string | null]

/** Immutable. */
export class CarriedSettings {
  static readonly NONE = new CarriedSettings([])
  /** Makes the settings for the transaction of a single statement. SET LOCAL would cause a warning there. */
  readonly forStatement: string
  readonly #settings: readonly Setting[]

  private constructor(settings: readonly Setting[]) {
    this.#settings = settings
    const calls = settings.map(
      ([name, value]) => `pg_catalog.set_config('${name}', ${value === null ? 'NULL' : literal(value)}, true)`,
    )
    this.forStatement = `SELECT ${calls.join(', ')}`
  }

  /** `undefined`: the client has not set it. */
  get searchPath(): string | undefined {
    return this.#settings.find(([name]) => name === SEARCH_PATH)?.[1] ?? undefined
  }

  /** The settings after `sent`. `undefined`: it does more than make settings that can travel. Check {@link searchPath}, too. */
  after(sent: ClientStatement<PostgresTypes>): CarriedSettings | undefined {
    const { constantSettings, hint } = sent.classified.statement
    if (constantSettings === undefined || hint === 'primary') return undefined

    let settings = this.#settings
    for (const [named, given] of constantSettings) {
      const name = settingName(textOf(named, sent) ?? '')
      const value = given === null ? null : textOf(given, sent)
      // RESET would drop a path that the application sets on each new connection.
      const mayTravel = name === SEARCH_PATH ? parseSearchPath(value ?? '').length > 0 : TRAVELS.test(name)
      if (!mayTravel || value === undefined) return undefined
      // A value of DateStyle may name only one of its two parts.
      const kept = settings.filter(([other, earlier]) => other !== name || (name === 'datestyle' && earlier !== value))
      settings = [...kept, [name, value]]
    }

    return new CarriedSettings(settings)
  }

  /** One SET for each setting. Unlike `set_config`, a SET takes no snapshot. */
  commands(lifetime: 'LOCAL' | 'SESSION'): string[] {
    return this.#settings.map(([name, value]) => `SET ${lifetime} "${name}" TO ${valueInSet(name, value)}`)
  }
}

/** SET would take a whole path in one string for the name of a single schema. */
function valueInSet(name: string, value: string | null): string {
  if (value === null) return 'DEFAULT'
  return name === SEARCH_PATH ? parseSearchPath(value).map(literal).join(', ') : literal(value)
}

/** The session setting to blame if `sent` pins its client. `undefined`: it makes none with a known name. */
export function pinningSettingOf(sent: ClientStatement<PostgresTypes>): string | undefined {
  const { sets } = sent.classified.statement
  if (sets.length === 0) return undefined

  const lasting = sets.filter(({ isLocal }) => !isLocal)
  const names = lasting.flatMap(({ name, parameter }) => textOf(name ?? parameter, sent) ?? []).map(settingName)
  const pinning = names.filter(name => !TRAVELS.test(name))
  return pinning.find(name => name !== SEARCH_PATH) ?? pinning[0] ?? names[0]
}

function textOf(operand: Operand | undefined, sent: ClientStatement<PostgresTypes>): string | undefined {
  const value = typeof operand === 'number' ? valuesOf(sent)[operand - 1] : operand
  return typeof value === 'string' || typeof value === 'number' ? String(value) : undefined
}
