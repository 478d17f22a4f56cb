/** Loads optional peer dependencies, such as `@opentelemetry/api`. */
import { createRequire } from 'node:module'
import { ConfigurationError, MissingPeerError } from './errors.ts'

/** Copies that take the place of peers. Only the command line has any: it must work after one installation. */
export const builtInPeers = new Map<string, () => unknown>()

/**
 * Loads an optional peer dependency from the `node_modules` of the running program. Throws {@link
 * MissingPeerError} when it is not installed.
 *
 * An ordinary `import` would not do in a bundled program. The bundle may lack the package, or a bundle of ES
 * modules may be unable to run a package in CommonJS.
 */
export function requirePeer<M>(peer: string, neededFor: string): M {
  const builtIn = builtInPeers.get(peer)
  if (builtIn !== undefined) return builtIn() as M
  try {
    return createRequire(import.meta.url)(peer)
  } catch (cause) {
    throw new MissingPeerError(peer, neededFor, { cause })
  }
}

/** npm would enforce a peer's range even for a part that is not used. So the ranges are open, and each part checks its own peer. */
export function oldPeerError(peer: string, version: string, neededFor: string): ConfigurationError {
  return new ConfigurationError(
    `the installed ${peer} is too old for ${neededFor}, which needs ${peer} ${version} or newer. Run: npm install ${peer}@latest`,
  )
}
