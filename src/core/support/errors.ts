/**
 * The base class of all errors that Tidemark throws, and two errors that any part may throw: a wrong option, and a
 * missing package.
 *
 * Each error has a stable `code`, typed fields, and the original error as `cause`. Programs should test `code`
 * or use `instanceof`, never read the message.
 */

/** Base class of all errors that Tidemark itself throws. Errors of the database driver reach the caller unchanged. */
export class TidemarkError extends Error {
  /** For programs: the same condition has the same code in all versions. */
  readonly code: string

  constructor(code: string, message: string, options?: ErrorOptions) {
    super(message, options)
    this.name = nameOf(code)
    this.code = code
  }
}

/**
 * Derives the name of an error from its code: `NotReadyError` for `TIDEMARK_NOT_READY`. The name of the class
 * would not do, because a bundler may have shortened it.
 */
function nameOf(code: string): string {
  const words = code.toLowerCase().split('_').slice(1)
  return `${words.map(word => word.charAt(0).toUpperCase() + word.slice(1)).join('')}Error`
}

/** An option or argument is invalid. The message says what was wrong, what was expected and what to do. */
export class ConfigurationError extends TidemarkError {
  declare readonly code: 'TIDEMARK_CONFIGURATION'
  constructor(message: string, options?: ErrorOptions) {
    super('TIDEMARK_CONFIGURATION', message, options)
  }
}

/** An optional peer dependency is needed but not installed. */
export class MissingPeerError extends TidemarkError {
  declare readonly code: 'TIDEMARK_MISSING_PEER'
  /** The npm package to install. */
  readonly peer: string
  /** `otherWays` ends the message. It tells how to do without the package. */
  constructor(peer: string, neededFor: string, options: ErrorOptions & { readonly otherWays?: string } = {}) {
    const message = `${neededFor} needs the package "${peer}", which is not installed. Run: npm install ${peer}`
    super('TIDEMARK_MISSING_PEER', options.otherWays === undefined ? message : `${message}. ${options.otherWays}`, options)
    this.peer = peer
  }
}
