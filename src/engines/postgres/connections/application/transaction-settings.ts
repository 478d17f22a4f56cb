/** The settings of a connection that cannot keep any, because a pooler shares its sessions: see `separate-set-up.ts`. */
import { ConfigurationError } from '../../../../core/support/errors.ts'
import type { Connection } from '../../driver/driver.ts'
import { literal, parseSearchPath, type Statement } from '../../statement/index.ts'

export interface Setting {
  readonly name: string
  readonly setting: string
}

interface Commands {
  readonly settings: readonly Setting[]
  /** Sets the hooks' default isolation level, if any. It must precede the transaction's first query, and ends with it. */
  readonly isolation: readonly string[]
  /** Unlike a query, a SET takes no snapshot, so the application can still choose the isolation level. */
  readonly afterBegin: readonly string[]
  /** Outside a transaction block, SET LOCAL would cause a warning. */
  readonly beforeStatement: readonly string[]
}

type Sent = Pick<Statement, 'kind' | 'isMulti' | 'transactionAfter' | 'outlastsTransaction' | 'modes'>

const OUTLASTS_SETTINGS =
  "behind a pooler, a reader's role, settings and read-only mode last for one transaction, so this text would lose them at its COMMIT or ROLLBACK. Send what follows that statement as a query of its own"

const ISOLATION_DEFAULT = 'default_transaction_isolation'

const NONE: readonly Setting[] = []
const COMMANDS = new WeakMap<Connection, Commands>()

export function applyToEachTransaction(connection: Connection, settings: readonly Setting[]): void {
  const calls = settings.map(({ name, setting }) => `pg_catalog.set_config(${literal(name)}, ${literal(setting)}, true)`)
  const levels = settings.filter(({ name }) => name === ISOLATION_DEFAULT)

  COMMANDS.set(connection, {
    settings,
    isolation: levels.map(({ setting }) => `SET transaction_isolation TO ${literal(setting)}`),
    afterBegin: settings.map(setLocal),
    beforeStatement: [`SELECT ${calls.join(', ')}`],
  })
}

export function settingsOf(connection: Connection): readonly Setting[] {
  return COMMANDS.get(connection)?.settings ?? NONE
}

/** The error for a text of which a part would run without the settings. */
export function refusalOfText(connection: Connection, { outlastsTransaction }: Sent): ConfigurationError | undefined {
  return outlastsTransaction && COMMANDS.has(connection) ? new ConfigurationError(OUTLASTS_SETTINGS) : undefined
}

/**
 * The statements that must travel with this one, as `Facts.settings`. `undefined`: none. `hasSnapshot`: it is a single read, in
 * whose transaction a query of Tidemark's comes first.
 */
export function settingsToApply(connection: Connection, statement: Sent, hasSnapshot: boolean): readonly string[] | undefined {
  if (statement.kind === 'end') return statement.transactionAfter === 'open' ? COMMANDS.get(connection)?.afterBegin : undefined

  const commands = commandsFor(connection)
  if (commands === undefined) return undefined

  const others = statement.isMulti || statement.transactionAfter === 'open' ? commands.afterBegin : commands.beforeStatement
  const hasLevel = hasSnapshot || statement.modes?.isolation !== undefined
  return hasLevel ? others : [...commands.isolation, ...others]
}

/** An open transaction has its settings already. */
function commandsFor(connection: Connection): Commands | undefined {
  const commands = COMMANDS.get(connection)
  return commands !== undefined && connection.getTransactionStatus?.() === 'I' ? commands : undefined
}

/** For a cursor or a stream outside a transaction, which sends its own messages: what opens a transaction around it. */
export function beginWithSettings(connection: Connection): string | undefined {
  const commands = commandsFor(connection)
  return commands && ['BEGIN', ...commands.isolation, ...commands.afterBegin].join('; ')
}

/** SET would take a whole path in one string for the name of a single schema. */
function setLocal({ name, setting }: Setting): string {
  const schemas = name === 'search_path' ? parseSearchPath(setting) : []
  return `SET LOCAL "${name}" TO ${schemas.length > 0 ? schemas.map(literal).join(', ') : literal(setting)}`
}
