/**
 * The settings that shape an answer, as a connection has them after its login. The server has applied its defaults, the
 * driver's flags and `init_connect` by then. Tidemark asks for the result, and interprets none of them.
 */
import { isMariadb, type Row, type RunQuery, transactionVariable } from './internal-queries.ts'

export interface LoginSettings {
  readonly values: Row
  /** The time zone's offsets at {@link MOMENTS}, in minutes. The zone `SYSTEM` may be another one on each server. */
  readonly offsets: string
  /** The same for two connections that give the same answers. */
  readonly key: string
}

const OF_BOTH = [
  ...['time_zone', 'sql_mode', 'div_precision_increment', 'group_concat_max_len', 'lc_time_names', 'default_week_format'],
  ...['max_sort_length', 'sql_select_limit', 'sql_auto_is_null'],
]
const OF_MYSQL = ['block_encryption_mode', 'cte_max_recursion_depth', 'windowing_use_high_precision']
const OF_MARIADB = ['max_recursive_iterations', 'old_mode', 'default_regex_flags']
/** The driver asks for them at its login. */
const CHARACTER_SETS = ['character_set_client', 'character_set_results', 'collation_connection']

/** Winter and summer of two years, and a day on which only some countries have summer time. */
const MOMENTS = ['2010-01-15', '2010-07-15', '2025-01-15', '2025-03-20', '2025-07-15'].map(day => Date.parse(day) / 1_000)
export const OFFSETS = `CONCAT_WS(',', ${MOMENTS.map(at => `TIMESTAMPDIFF(MINUTE, '1970-01-01', FROM_UNIXTIME(${at})) - ${at / 60}`)})`

function namesOn(server: Row): string[] {
  const hasEncryptionMode = isMariadb(server) && !/^(10|11\.[01])\./.test(server.version!)
  const own = isMariadb(server) ? [...OF_MARIADB, ...(hasEncryptionMode ? ['block_encryption_mode'] : [])] : OF_MYSQL
  return [...OF_BOTH, ...own, transactionVariable(server, 'isolation')]
}

/** An expression that changes when a new login would get other settings. `server`: the answer to `CHECK`. */
export function defaultsOn(server: Row): string {
  return `CRC32(CONCAT_WS('/', ${['init_connect', 'autocommit', ...namesOn(server)].map(name => `@@global.${name}`)}))`
}

export async function querySettings(query: RunQuery, server: Row): Promise<LoginSettings> {
  const columns = [...namesOn(server), ...CHARACTER_SETS].map(name => `@@${name} AS \`${name}\``)
  const { offsets, ...values } = (await query(`SELECT ${columns}, ${OFFSETS} AS offsets LIMIT 1`))[0]!
  return { values, offsets: offsets!, key: JSON.stringify([values, offsets]) }
}

/** The columns for {@link lostByReset}. {@link defaultsOn} covers each of them. */
export function defaultColumns(server: Row): string[] {
  return namesOn(server).map(name => `@@global.${name} AS default_${name}`)
}

/**
 * The values that a reset does not bring back, because they are not the server's defaults. The character sets are always
 * among them, since the driver encodes by the one that the server last reported.
 */
export function lostByReset(values: Row, defaults: Row): Row {
  return Object.fromEntries(Object.entries(values).filter(([name, value]) => value !== defaults[`default_${name}`]))
}

/** The statement that gives a connection these values. */
export function assignment(values: Row): string {
  return `SET SESSION ${assignmentsOf(values)}`
}

export function assignmentsOf(values: Row): string[] {
  const literal = (value: Row[string]) =>
    value == null ? 'NULL' : /^\d+$/.test(value) ? value : `'${value.replaceAll("'", "''")}'`
  return Object.entries(values).map(([name, value]) => `${name} = ${literal(value)}`)
}

/**
 * Gives a replica's connection the primary's settings. Resolves to the values that it has set, or to the reason why the
 * replica cannot answer as the primary would. `isRefusal`: whether an error comes from the server. Others are thrown.
 */
export async function adopt(
  query: RunQuery,
  own: LoginSettings,
  primary: LoginSettings,
  isRefusal: (error: unknown) => boolean,
): Promise<Row | string> {
  // The servers' versions may differ. With SERIALIZABLE, a reader's locks would stop the replica's applier.
  const wanted = (name: string) => primary.values[name in primary.values ? name : otherSpellingOf(name)]
  const entries = Object.entries(own.values).map(([name, value]) => [name, wanted(name) === undefined ? value : wanted(name)])
  const values = Object.fromEntries(entries.map(([name, value]) => [name, value === 'SERIALIZABLE' ? 'REPEATABLE-READ' : value]))
  if (own.offsets === primary.offsets && assignment(values) === assignment(own.values)) return values

  let reason = `its time_zone ${primary.values.time_zone} is not the primary's. Give both servers the same default_time_zone`
  for (const time_zone of [primary.values.time_zone, ...fixedZoneOf(primary)]) {
    try {
      await query(assignment({ ...values, time_zone }))
      if ((await query(`SELECT ${OFFSETS} AS offsets LIMIT 1`))[0]!.offsets === primary.offsets) return { ...values, time_zone }
    } catch (error) {
      if (!isRefusal(error)) throw error
      reason = `it refuses the primary's settings (${(error as Error).message}). Give both servers the same time_zone and sql_mode`
    }
  }

  return reason
}

const otherSpellingOf = (name: string) => name.replace(/^(tx|transaction)_/, start => (start === 'tx_' ? 'transaction_' : 'tx_'))

/** The zone as an offset from UTC, if it has only one. */
function fixedZoneOf({ offsets }: LoginSettings): string[] {
  const [minutes = 0, ...others] = new Set(offsets.split(',').map(Number))
  const twoDigits = (number: number) => String(Math.floor(number)).padStart(2, '0')
  const size = Math.abs(minutes)
  return others.length > 0 ? [] : [`${minutes < 0 ? '-' : '+'}${twoDigits(size / 60)}:${twoDigits(size % 60)}`]
}
