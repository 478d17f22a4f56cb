import type { Checkout } from './checkout.js'

/**
 * The latest checkout of each client of `connect()`. Adapters cancel a statement through it, because `pg_cancel_backend()`
 * would need a free connection of the pool.
 */
export const clientCheckouts = new WeakMap<object, Checkout>()
