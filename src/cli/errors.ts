import { ConfigurationError, TidemarkError } from '../core/support/errors.ts'

export { describeError } from '../core/support/describe-error.ts'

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

/** Adds the remedy to a server's failure to listen, for a command with `--port` and `--host`. Returns any other error unchanged. */
export function listenErrorOf(error: unknown): unknown {
  const failure = [error, (error as Error | undefined)?.cause].find(isListenFailure)
  if (failure === undefined) return error

  const { code, address, port } = failure
  const message =
    code === 'EADDRINUSE'
      ? `port ${port} of ${address} is already in use (${code}). Stop the program that uses it, or choose another port with --port`
      : `cannot listen on ${address} (${code}). Choose another address with --host or --port`
  return new Error(message)
}

interface ListenFailure extends NodeJS.ErrnoException {
  readonly address: string
  readonly port?: number
}

function isListenFailure(error: unknown): error is ListenFailure {
  return (error as ListenFailure | undefined)?.syscall === 'listen'
}
