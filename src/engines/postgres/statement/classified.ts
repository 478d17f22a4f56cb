/** The facts about a statement that decide where it runs. */
import type { SqlClassified } from '../../sql/statement/classified.ts'
import type { SearchPath, SessionUse, Statement, StateUse } from './index.ts'

/** Everything that routing needs to know about a statement. While the catalog cannot tell, `SessionUse` says the worst. */
export interface Classified extends SqlClassified, SessionUse {
  readonly statement: Statement
  readonly state: StateUse
  readonly usesClock: boolean
  readonly dependsOnTransaction: boolean
  /** SQL that must succeed on a replica right before the read: see `verdict/version-check.ts`. Default: none. */
  readonly versionCheck?: string | undefined
  /** Whether it needs the primary only for an exact value, so that a replica's answer is better than an error. Default false. */
  readonly isApproximate?: boolean
  /** Whether it names a table that standbys have, or runs code that may read one. Default false. */
  readonly showsReplicatedRows?: boolean
  /**
   * Whether the statement may run code of the application. Then the server must undo what it leaves, whatever `state`
   * says. Default false.
   */
  readonly reachesCode?: boolean
  /** Whether it reaches no code by what is known, and `reachesCode` is set only until the catalog is certain again. Default false. */
  readonly wasPlain?: boolean
  /** `standby` and `state` hold only for connections with this search path. Default: for all connections. */
  readonly path?: SearchPath | undefined
}
