/** The facts about a statement that decide where it runs. */
import type { SearchPath, Statement, StateUse } from './index.js'

/** Everything that routing needs to know about a statement. */
export interface Classified {
  readonly statement: Statement
  /** Whether it may run on a standby. */
  readonly standby: boolean
  /** Why the catalog keeps it from a standby, with the name of the object. Empty or `undefined`: it has no such reason. */
  readonly reason?: string
  /** The connection state that the statement may read or leave behind: settings, temporary tables, locks and the like. */
  readonly state: StateUse
  /**
   * Whether the statement certainly writes nothing, by its text and the catalog. What the application declares does not
   * count here. Default false.
   */
  readonly onlyReads?: boolean
  /**
   * Whether the statement counts as a read for one reason alone: the application says so, by a hint or an option. On
   * the primary, it could write.
   */
  readonly forced?: boolean
  /**
   * Whether the statement may run code of the application. Then the server must undo what it leaves, whatever `state`
   * says. Default false.
   */
  readonly reachesCode?: boolean
  /** Whether the catalog has not told about the statement's names yet, or must be read again. Default false. */
  readonly isPending?: boolean
  /** The tables that the statement reads or writes. `undefined`: it may use any table. */
  readonly scopes?: readonly string[] | undefined
  /** `standby` and `state` hold only for connections with this search path. Default: for all connections. */
  readonly path?: SearchPath | undefined
}
