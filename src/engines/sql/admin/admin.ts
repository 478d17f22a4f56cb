/** What `tidemark status` asks of an engine. */
import type { AuthorityStatus } from '../../../core/cluster/authority.ts'
import type { ShownEntry } from '../../../core/engine/entry-board.ts'
import type { DatabaseConfig } from '../../../database/database-config.ts'
import type { NodeStatus } from '../../../database/node-status.ts'

export interface Problem {
  /**
   * `fatal`: no guarantee is possible. `warning`: the guarantee is in danger, or a node is useless. `note`: the guarantee costs
   * too much.
   */
  readonly severity: 'fatal' | 'warning' | 'note'
  readonly found: string
  readonly why: string
  readonly advice: string
  /** Whether reads may miss writes while all servers are well, and Tidemark cannot prevent it. Default false. */
  readonly mayMissWrites?: boolean
  /** Whether a replica applies no new writes, or is very far behind. Default false. */
  readonly isStuck?: boolean
}

/** What Tidemark knows of one node, with the position in the engine's own notation. Engines may add members. */
export interface ServerStatus extends Omit<NodeStatus, 'epoch' | 'applied' | 'behind'> {
  readonly applied: string | undefined
}

/** A server's answers about itself. */
export interface ExaminedServer {
  readonly name: string
  /** `undefined`: it has not answered. */
  readonly facts?:
    | {
        readonly version: string
        /** The same for servers that replicate each other, if the engine can tell. */
        readonly system?: string
        readonly takesWrites: boolean
        /** Whether it is a primary that was set read-only. */
        readonly isResting?: boolean
        /** The part of its incarnation that all database users see alike. */
        readonly incarnation?: string | undefined
        /** The entries of commit wait that busy processes show on it. */
        readonly entries?: readonly ShownEntry[] | undefined
      }
    | undefined
  /** `hasPrimary`: whether Tidemark uses one of the cluster's servers as the primary. */
  problems(status: ServerStatus, hasPrimary: boolean): Problem[]
}

/** The servers of one cluster, or of one region among several. */
export interface ServerGroup {
  /** The region's number, as text. `undefined`: there is only one group, or these servers have never answered. */
  readonly region: string | undefined
  readonly servers: readonly ExaminedServer[]
  /** Opens Tidemark on these servers. Rejects with `ConfigurationError` if none can be used. */
  open(): Promise<ObservedDatabase>
}

export interface ObservedDatabase {
  readonly authority: AuthorityStatus | undefined
  status(): readonly ServerStatus[]
  close(): Promise<void>
}

/** The engine's words in findings about a whole cluster. */
export interface Advice {
  /** Completes "rebuild it …". */
  readonly asReplica: string
  /** How an operator chooses the primary. */
  readonly choosePrimary: string
}

export interface Admin {
  readonly advice: Advice
  /** Asks every server about itself. A server that fails is part of the answer, and no reason to reject. */
  examine(): Promise<readonly ServerGroup[]>
}

export interface AdminConfig extends DatabaseConfig {
  readonly connectTimeoutMs: number
  /** The URLs of the system that names the primary. */
  readonly authority?: readonly string[]
}
