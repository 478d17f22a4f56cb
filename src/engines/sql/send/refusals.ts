/**
 * Keeps `db.replica.pool` from gaining rights. A plain read pool cannot write, and may have a user with fewer privileges.
 * But this pool's statements can run on the primary, on connections that it shares with the other pool.
 *
 * The check of statements prevents accidents. It is no barrier for untrusted SQL, because a function or a procedure may write.
 */
import { ConfigurationError } from '../../../core/support/errors.js'
import type { StatementOptions } from '../options/query-options.js'
import type { SqlClassified } from '../statement/classified.js'
import { beginsLikeWrite } from '../statement/skim.js'

/** The members of `SqlNodeSpec` that tell a server's privileges. */
export interface Login {
  readonly id: string
  readonly user?: string | undefined
  readonly isGivenAsPool?: boolean
}

/** The remedy in each refusal of a second database user. */
export const READ_ONLY_USER =
  'To keep a read-only user, open a second database object for it: see docs/reference/two-pools.md#a-read-only-database-user'

const IS_WRITE =
  'db.replica.pool refuses this statement, because it writes or locks, as a replica would. Send it through db.primary.pool'

const IS_WRITE_OF_READER =
  "this statement writes or locks, but its instance's connections to the primary are read-only. Send it through the writer"

/** The error for a statement that the replica pool or a read-only reader has sent, if its text shows a write. */
export function refusalOf(
  { statement }: SqlClassified,
  text: string | undefined,
  { side, share }: Pick<StatementOptions, 'side' | 'share'>,
): Error | undefined {
  if (side !== 'replica' && !(typeof share === 'object' && share.refusesWrites)) return undefined

  const { kind, writesByText, isSkimmed } = statement
  const looksLikeWrite = isSkimmed ? kind === 'write' : kind === 'unknown' && beginsLikeWrite(text ?? '')
  if (!writesByText && !looksLikeWrite) return undefined
  return new ConfigurationError(side === 'replica' ? IS_WRITE : IS_WRITE_OF_READER)
}

/** Throws {@link ConfigurationError} unless a read has the same privileges on each of the servers. */
export function checkLogins(servers: readonly Login[]): void {
  const givenAsPool = servers.find(({ isGivenAsPool }) => isGivenAsPool)
  if (givenAsPool !== undefined) {
    throw new ConfigurationError(
      `db.replica.pool needs connections that Tidemark opens, but ${givenAsPool.id} is given as a pool. Give each server's URL or config instead, and move the pool's settings into the option pool`,
    )
  }

  const [first] = servers
  const other = servers.find(({ user }) => user !== first?.user)
  if (first === undefined || other === undefined) return

  throw new ConfigurationError(
    `db.replica.pool needs one user for all servers, because a read that moves to the primary gets that user's privileges. But ${first.id} has "${first.user}", and ${other.id} has "${other.user}". Give all servers the same user. ${READ_ONLY_USER}`,
  )
}
