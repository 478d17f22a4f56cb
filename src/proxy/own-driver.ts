import { type Driver, requireDriver } from '../engines/postgres/driver/driver.ts'

/**
 * The `pg` of the proxy's own connections. In the package, `scripts/bundle.mjs` replaces this module with one that has
 * the built-in copy. So the application's `pg` does not matter: neither its version, nor its defaults, nor its tracing.
 */
export const ownDriver = (): Driver => requireDriver()
