import { ConfigurationError, TidemarkError } from '../core/support/errors.js'

export { describeError } from '../core/support/describe-error.js'

/** The command line is wrong. The process ends with exit code 2. */
export class UsageError extends TidemarkError {
  declare readonly code: 'TIDEMARK_USAGE'
  constructor(message: string, options?: ErrorOptions) {
    super('TIDEMARK_USAGE', message, options)
  }
}

/**
 * Converts a {@link ConfigurationError}, such as one for a wrong URL, to a {@link UsageError}: the command line is wrong.
 * Returns any other error unchanged.
 */
export function usageErrorOf(error: unknown): unknown {
  return error instanceof ConfigurationError ? new UsageError(error.message, { cause: error }) : error
}
