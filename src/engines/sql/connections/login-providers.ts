/** Resolves to the driver's options that have changed for this login, such as `user` and `password`. */
export type LoginProvider = (server: never) => Promise<Record<string, unknown>>

/**
 * An adapter registers the ORM's source of credentials here, under the function that it gives as `password`. So the provider
 * reaches every connection that inherits the ORM's login, and none that has a password of its own, such as the monitor's.
 */
export const loginProviders = new WeakMap<object, LoginProvider>()
