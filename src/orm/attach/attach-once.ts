import { ConfigurationError } from '../../core/support/errors.js'

const claimed = new WeakSet<object>()

/** Runs `attach` unless another call has claimed the ORM's pool, even one that is still running. A failure ends the claim. */
export async function attachOnce<T>(pool: object, attach: () => Promise<T>): Promise<T> {
  if (claimed.has(pool)) {
    throw new ConfigurationError('attach() was already called for this instance. Call it once, and share its result')
  }

  claimed.add(pool)
  try {
    return await attach()
  } catch (error) {
    claimed.delete(pool)
    throw error
  }
}

/** For a pool that an adapter has put in the place of the ORM's. */
export function claim(pool: object): void {
  claimed.add(pool)
}
