/** Which commits a read must see: see docs/guarantees.md#choose-a-guarantee. */
export type Guarantee =
  /** The session sees everything that it has written. */
  | 'read-your-writes'
  /** Read-your-writes, and in addition a read never sees an older state than an earlier read of the same session. */
  | 'monotonic-reads'
  /**
   * A read sees every commit that the primary acknowledged before the read began, whoever wrote it. It needs no token.
   * With several regions, that is the primary of this process's region.
   */
  | 'latest'
  /**
   * A read sees every write that any process acknowledged with commit wait before the read began, and all other commits
   * after `commitWaitMs`. It needs neither a token nor a position query, because writes wait for the replicas instead.
   */
  | 'commit-wait'

/** The guarantees that hold for the writes of all users, and so need no session and no token. */
export type TokenlessGuarantee = Extract<Guarantee, 'latest' | 'commit-wait'>

export function isTokenless(guarantee: string | undefined): guarantee is TokenlessGuarantee {
  return guarantee === 'latest' || guarantee === 'commit-wait'
}
