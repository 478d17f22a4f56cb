/**
 * What `db.replica.pool` refuses by itself. Its connections to the primary are read-only, so the server would refuse a write too.
 * But the server's error would not name the other pool.
 */

import { ConfigurationError } from '../../../../core/support/errors.ts'
import type { StatementOptions } from '../../options/query-options.ts'
import type { SqlClassified } from '../../statement/classified.ts'
import { showsWrite } from '../../statement/data-access.ts'

const IS_WRITE =
  'db.replica.pool refuses this statement, because it writes or locks, as a replica would. Send it through db.primary.pool'

/** The error for a statement that the replica pool has sent, if its text shows a write. */
export function refusalOf(
  { statement }: SqlClassified,
  text: string | undefined,
  { side }: Pick<StatementOptions, 'side'>,
): Error | undefined {
  return side === 'replica' && showsWrite(statement, text) ? new ConfigurationError(IS_WRITE) : undefined
}

/** Throws {@link ConfigurationError} for an application's own pool, whose setup Tidemark cannot repeat on the primary. */
export function refuseGivenPools(servers: readonly { readonly id: string; readonly isGivenAsPool?: boolean }[]): void {
  const givenAsPool = servers.find(({ isGivenAsPool }) => isGivenAsPool)
  if (givenAsPool !== undefined) {
    throw new ConfigurationError(
      `db.replica.pool needs connections that Tidemark opens, but ${givenAsPool.id} is given as a pool. Give each server's URL or config instead, and move the pool's settings into the option pool`,
    )
  }
}
