import type { TextAccess } from '../../../sql/statement/classified.ts'
import type { TransactionModes } from '../../../sql/statement/transaction-modes.ts'
import type { ConstantSetting } from './constant-settings.ts'
import type { SessionUse } from './session-use.ts'

/** A name as it is written in SQL. Without a schema, the server looks it up by the `SearchPath`. */
export interface Name {
  readonly schema: string | undefined
  readonly name: string
  /** How many arguments a function or an operator gets. Default: unknown. */
  readonly args?: number | undefined
}

/** A relation that a statement writes. */
export interface Target extends Name {
  /** Whether the statement writes the relation by INSERT only, and without ON CONFLICT DO UPDATE. */
  readonly inserts: boolean
}

/** A SET, a RESET or a call of `set_config`. */
export interface SettingChange {
  /** In lower case: `role` for SET ROLE, `timezone` for SET TIME ZONE. `undefined`: the text does not tell it. */
  readonly name: string | undefined
  /** Whether the change certainly ends with its transaction. */
  readonly isLocal: boolean
  /** If the name is a parameter: its number, 1 for `$1`. */
  readonly parameter?: number
  /** True for RESET of one setting, and for SET … TO DEFAULT. */
  readonly isReset?: boolean
  /** True for RESET ALL. */
  readonly isAll?: boolean
}

/**
 * What an SQL text does, as far as the text alone can tell:
 *
 * - `read`: only SELECT, VALUES, TABLE, SHOW, COPY … TO STDOUT, or EXPLAIN of one of these. `standbyVerdict` decides
 *   by the names in the text whether it may run on a standby.
 * - `write`: it writes, locks, calls a procedure, runs a prepared statement, or changes the schema.
 * - `begin`, `end`: exactly one statement, which begins or ends a transaction.
 * - `session`: it only concerns the state of its connection or its open transaction (SET, LISTEN, PREPARE, SAVEPOINT,
 *   FETCH …). It must run on that connection.
 * - `unknown`: it holds no statement, or could neither be parsed nor skimmed.
 *
 * A text with several statements has the most demanding kind of its parts. If it mixes reads with BEGIN or COMMIT, it
 * is a `write`. Only a `read` and a read-only `begin` may go to a replica.
 */
export type StatementKind = 'read' | 'write' | 'begin' | 'end' | 'session' | 'unknown'

/** The facts about an SQL text that depend on the text alone. Immutable. */
export interface Statement extends TextAccess {
  readonly kind: StatementKind
  /** The reason why the text is not a `read`. Empty for a read. */
  readonly reason: string
  /**
   * Whether the text leaves state on its connection: SET, LISTEN, PREPARE, a session's advisory lock, a temporary
   * table … Also true if the text could not be parsed. Does not cover the effects of functions, procedures and DO
   * blocks, since the text does not show them.
   */
  readonly leavesState: boolean
  /**
   * Whether the text changes what the texts after it mean on its connection: by the search path, the role, or the
   * treatment of backslashes in strings.
   */
  readonly changesReading: boolean
  /** Whether the text shows a setting that may differ between servers: SHOW, or `current_setting()` of one that is not compared. */
  readonly showsSettings: boolean
  /** The settings that the text itself may change, in its order. SET TRANSACTION and SET CONSTRAINTS are not listed. */
  readonly sets: readonly SettingChange[]
  /**
   * Whether the text does nothing but make settings for its transaction: by SET LOCAL, or by a SELECT of
   * `set_config(…, true)` with constants, parameters, casts, and elements of an array.
   */
  readonly onlySetsLocally: boolean
  /** Whether the text's only purpose is state that a reset removes. Default false. */
  readonly onlyLeavesState?: boolean | undefined
  /** Whether `db.replica.pool` sends it to a replica even if `db.pool` does not. Default false. */
  readonly suitsReadPool?: boolean | undefined
  /** Whether the text asks a server how far its replication is. Default false. */
  readonly showsReplication?: boolean | undefined
  /** What the text itself does with its session. `Classified` adds the code that it reaches. */
  readonly ownUse: SessionUse
  /**
   * The prepared transaction that the statement names (two-phase commit). If the statement is an `end`, it prepares
   * that transaction. If it is a `write`, it commits or rolls back that transaction.
   */
  readonly prepared: string | undefined
  /** Whether PostgreSQL takes a snapshot for some part of the text. Under REPEATABLE READ, the first one lasts. */
  readonly takesSnapshot: boolean
  /** Whether some part of the text is a DECLARE. */
  readonly declaresCursor: boolean
  /** Whether the text has a backslash. */
  readonly hasBackslash: boolean
  /** Whether the text could not be parsed, so that its kind is only what `skim` has found. Default false. */
  readonly isSkimmed?: boolean
  /** Whether the text has more than one statement. */
  readonly isMulti: boolean
  /** Whether a text of several statements ends a transaction, and then runs or begins more. Default false. */
  readonly outlastsTransaction?: boolean
  /** Whether a transaction is open after the text has run without an error. `unchanged`: as before. */
  readonly transactionAfter: 'unchanged' | 'open' | 'closed'
  /**
   * For a `begin`: whether a standby can run the transaction. That is so with READ ONLY, and without the isolation
   * level SERIALIZABLE.
   */
  readonly readOnly: boolean
  /** Set if the whole text is one BEGIN (the kind `begin`), or one SET TRANSACTION with modes (the kind `session`). */
  readonly modes?: TransactionModes | undefined
  /** Set if the text does nothing but make settings for its session, of constants and parameters. */
  readonly constantSettings?: readonly ConstantSetting[] | undefined
  /** For an `end`: true for COMMIT, END and PREPARE TRANSACTION, false for ROLLBACK and ABORT. */
  readonly commits: boolean
  /** Whether the text may change PostgreSQL's catalog (DDL, DO). Then Tidemark checks the catalog at once. */
  readonly changesCatalog: boolean
  /** Whether the text has DDL that is no migration, because its object is temporary. Default false. */
  readonly hasTemporaryDdl?: boolean | undefined
  /** Whether the text has COPY … TO STDOUT. That is a read, but its rows arrive by the copy protocol. */
  readonly copyTo: boolean
  /** Whether the text reads or writes rows, and has a parameter such as `$1`. */
  readonly needsValues: boolean
  /** The server that a comment in the text asks for: `tidemark: primary` or `tidemark: replica`. With both, `primary`. */
  readonly hint: 'primary' | 'replica' | undefined
  /**
   * Whether the lists below (functions, operators, relations, types) are complete. True for the kinds `read` and
   * `session`, and for a single statement that only reads, locks and writes rows. Otherwise the lists are empty.
   */
  readonly hasNames: boolean
  /** Called functions, also those behind special syntax (`extract`, `AT TIME ZONE` …). */
  readonly functions: readonly Name[]
  readonly operators: readonly Name[]
  /** The relations that the statement reads or writes. Names that refer to a WITH query are left out. */
  readonly relations: readonly Name[]
  /** Types in casts, column definitions and the like. */
  readonly types: readonly Name[]
  /** Each `name` in `relation.name`: a column, or a function that is called with the row. */
  readonly attributes: readonly string[]
  /** Each `name` in `(expression).name`: a field of a composite value, or a function or cast that is applied to the value. */
  readonly fields: readonly string[]
  /** Whether the text names the column `xmax`. It shows which transaction has locked a row. */
  readonly showsLocks: boolean
  /** Whether a new index or new statistics may change the result: the text has EXPLAIN, or the type `regclass`. */
  readonly showsIndexes: boolean
  /**
   * The tables that INSERT, UPDATE, DELETE and MERGE write, also inside WITH. Empty if the text has more than one
   * statement, or a part that does not only read, write or lock rows.
   */
  readonly targets: readonly Target[]
}
