import type { Checkout } from './checkout.ts'
import { RoutedClient } from './routed-client.ts'

/** Only for the driver's clients, which are few and long-lived. An entry per checkout would double the garbage collector's work. */
export const lentCheckouts = new WeakMap<object, Checkout>()

/**
 * The latest checkout of a client of `connect()`. Adapters cancel a statement through it, because `pg_cancel_backend()`
 * would need a free connection of the pool.
 */
export function checkoutOf(client: object): Checkout | undefined {
  return RoutedClient.checkoutOf(client) ?? lentCheckouts.get(client)
}
