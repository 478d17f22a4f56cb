import type { TextAccess } from '../../sql/statement/classified.ts'

/**
 * Which state of its connection a statement uses: variables, locks, temporary tables, `LAST_INSERT_ID()`, the id of
 * the connection.
 *
 * - `none`: the statement has the same result and effect on every connection.
 * - `reads`: it may depend on such state, and leaves none.
 * - `leaves`: it may leave state. The connection is reset before its next user.
 *
 * The text does not show what triggers do, or the functions in views.
 */
export type StateUse = 'none' | 'reads' | 'leaves'

/** The facts about an SQL text. Immutable. */
export interface Statement extends TextAccess {
  /**
   * - `read`: SELECT, VALUES, TABLE, SHOW or EXPLAIN. It may still lock rows or call a stored function.
   * - `write`: it changes rows or the schema, or mixes statements of several kinds.
   * - `begin`, `end`: one statement that begins or ends a transaction.
   * - `session`: it concerns only its connection or the open transaction: SET, USE, SAVEPOINT and the like.
   * - `unknown`: anything else.
   */
  readonly kind: 'read' | 'write' | 'begin' | 'end' | 'session' | 'unknown'
  /** Whether the text is a read that a replica may run, whatever its hint says. */
  readonly replica: boolean
  /** Why no replica may run the text. Empty if one may. */
  readonly reason: string
  /** Whether the text's only purpose is state that a reset removes. Default false. */
  readonly onlyLeavesState?: boolean | undefined
  /** Whether `db.replica.pool` sends it to a replica even without {@link replica}, as with FOR SHARE. Default false. */
  readonly suitsReadPool?: boolean | undefined
  /** Whether the text asks a server how far its replication is, as SHOW REPLICA STATUS does. Default false. */
  readonly showsReplication?: boolean | undefined
  /** Whether the text has MATCH. Each server builds its full-text indexes with stopwords that it does not report. Default false. */
  readonly searchesText?: boolean | undefined
  /** Whether the text has CONVERT_TZ(), which may read the server's time zone tables. Default false. */
  readonly convertsTime?: boolean | undefined
  readonly state: StateUse
  /** Whether the text itself shows that it leaves state. With a stored function, for example, that is only possible. */
  readonly leavesState: boolean
  /** Whether the text shows what the statement before it has done: `FOUND_ROWS()`, `SHOW WARNINGS` and the like. */
  readonly looksBack: boolean
  /** What the text expects of earlier statements on its connection, such as `LAST_INSERT_ID()` or `@total`. Default: nothing. */
  readonly expects?: readonly string[] | undefined
  /** The user variables that the text may assign. Default: none. */
  readonly assigns?: readonly string[] | undefined
  /** Whether the text is SET TRANSACTION for the next transaction alone. */
  readonly setsNextTransaction: boolean
  /** For a `begin` and for SET TRANSACTION: whether the text says READ ONLY. */
  readonly readOnly: boolean
  /** For a `begin` and for SET TRANSACTION: whether the text says READ WRITE or SERIALIZABLE. Reads then take locks. */
  readonly needsPrimary: boolean
  /** For an `end`: true for COMMIT, false for ROLLBACK. */
  readonly commits: boolean
  /** Whether the text may commit an open transaction: by COMMIT, or implicitly as DDL and BEGIN do. */
  readonly mayCommit: boolean
  /** Whether a transaction is open after the text has run without an error. `unchanged`: as before. */
  readonly transactionAfter: 'unchanged' | 'open' | 'closed'
  /** Whether the text may run code of the application by name, such as a stored function or procedure. */
  readonly callsCode: boolean
  /** All words and names in lower case, so every table and view that the text names. `undefined`: they are not known. */
  readonly words: readonly string[] | undefined
  /** Those of the {@link words} that may name a table, a view or a function. Default: not known. */
  readonly sources?: readonly string[] | undefined
  /** Whether the text is too long to parse, so that its kind is only what `skim` has found. Default false. */
  readonly isSkimmed?: boolean
  readonly isMulti: boolean
  readonly changesCatalog: boolean
  /** Whether the text has DDL that is no migration, because its object is temporary. Default false. */
  readonly hasTemporaryDdl?: boolean | undefined
  /** Whether the text begins with USE. Default false. */
  readonly changesDatabase?: boolean
  /** The server that a comment asks for: `tidemark: primary` or `tidemark: replica`. */
  readonly hint: 'primary' | 'replica' | undefined
}
