import type { Logger } from '../events/operator-log.js'
import type { DatabaseConfig } from './database-config.js'

/** The configured logger. With `onWarning`, a logger that passes each warning to that function, too. */
export function loggerOf({ logger, onWarning }: DatabaseConfig): Logger | undefined {
  if (onWarning === undefined) return logger
  // The results are returned, so that `OperatorLog` notices a function that rejects.
  const warners = [onWarning, (message: string) => logger?.warn(message)]
  return { info: message => logger?.info?.(message), warn: message => Promise.all(warners.map(async warn => warn(message))) }
}
