import { ConfigurationError } from '../../core/support/errors.js'
import type { Attachment } from './attachment.js'
import type { AttachOptions } from './options.js'

const claims = new WeakMap<object, Attachment | 'attaching'>()

/**
 * Runs `attach` unless another call has claimed the ORM's pool, even one that is still running. A failure ends the claim.
 * An application may repeat its whole startup after it has closed the ORM. That call gets the same database.
 */
export async function attachOnce<Database>(
  pool: object,
  options: AttachOptions,
  attach: () => Promise<Attachment>,
): Promise<Database> {
  const earlier = claims.get(pool)
  if (typeof earlier === 'object' && earlier.mayAttachAgain) {
    await earlier.attachAgain(options)
    return earlier.db as Database
  }
  if (earlier !== undefined) {
    throw new ConfigurationError('attach() was already called for this instance. Call it once, and share its result')
  }

  claims.set(pool, 'attaching')
  try {
    const attachment = await attach()
    claim(pool, attachment)
    return attachment.db as Database
  } catch (error) {
    claims.delete(pool)
    throw error
  }
}

/** For a pool that has taken the place of the one that was attached. */
export function claim(pool: object, attachment: Attachment): void {
  claims.set(pool, attachment)
}
