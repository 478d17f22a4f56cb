/** What an engine offers so that processes with commit wait can see each other. `commit-wait/in-sync.ts` has the rules. */

/** An entry as it is read from the primary. Any client can forge one. */
export interface ShownEntry {
  readonly text: string
  /** Names a connection that publishes it, for the operator. */
  readonly by: string
}

/** The primary's answer to an exchange of entries: see {@link EntryBoard.show}. */
export interface EntriesAnswer {
  /** The incarnation of the server that has answered. */
  readonly incarnation: string
  /** The connection that shows the caller's entry, as in `LatestAnswer`. `undefined`: none can, as behind a pooler. */
  readonly connection: object | undefined
  readonly others: readonly ShownEntry[]
  /** @internal Set if the engine itself logs why it has no `connection`. */
  readonly isExplained?: boolean
}

/** How an engine keeps the entries of commit wait on the primary `node`. Each method settles within `timeoutMs`. */
export interface EntryBoard<N> {
  /**
   * Shows `text` (ASCII, at most 63 bytes) on the connection of `EngineNode.latest`, and **after that** reads the other
   * entries. The entry must stand until the next call, or until its connection ends. It should end after five idle seconds.
   */
  show(node: N, text: string, timeoutMs: number): Promise<EntriesAnswer>
  /** Ends the entry of an idle process. Not needed if `EngineNode.rest` closes its connection. */
  withdraw?(node: N, timeoutMs: number): Promise<void>
  /** Reads the entries without a further connection. Without this method, a process that lacks commit wait is not warned. */
  read?(node: N, timeoutMs: number): Promise<readonly ShownEntry[]>
  /** The part of an incarnation that all database users see alike. Default: all of it. */
  serverOf?(incarnation: string): string
}
