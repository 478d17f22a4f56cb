/** Loads optional peer dependencies, such as `@opentelemetry/api`. */
import { createRequire } from 'node:module'
import { MissingPeerError } from './errors.js'

/** Loads a peer that is not installed. Only the command line has any: it must work after one installation. */
export const builtInPeers = new Map<string, () => unknown>()

/**
 * Loads an optional peer dependency from the `node_modules` of the running program. Throws {@link
 * MissingPeerError} when it is not installed.
 *
 * An ordinary `import` would not do in a bundled program. The bundle may lack the package, or a bundle of ES
 * modules may be unable to run a package in CommonJS.
 */
export function requirePeer<M>(peer: string, neededFor: string): M {
  try {
    return createRequire(import.meta.url)(peer)
  } catch (cause) {
    const builtIn = builtInPeers.get(peer)
    if (builtIn !== undefined) return builtIn() as M
    throw new MissingPeerError(peer, neededFor, { cause })
  }
}
