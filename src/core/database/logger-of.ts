import { type Logger, OperatorLog } from '../events/operator-log.js'
import type { DatabaseConfig } from './database-config.js'

/** The configured logger. With `onWarning`, a logger that passes each warning to that function, too. */
export function loggerOf({ logger, onWarning }: DatabaseConfig): Logger | undefined {
  if (onWarning === undefined) return logger
  // The results are returned, so that `OperatorLog` notices a function that rejects.
  const warners = [onWarning, (message: string) => logger?.warn(message)]
  return { info: message => logger?.info?.(message), warn: message => Promise.all(warners.map(async warn => warn(message))) }
}

/**
 * Where a dry run's lines go. Without a logger, `log` discards info messages, but the result is the purpose of a dry run. It
 * then goes to the standard error, as Node's warnings do, because the standard output may be the program's data.
 */
export function dryRunLogOf(config: DatabaseConfig, log: OperatorLog): Pick<OperatorLog, 'info'> {
  if (loggerOf(config) !== undefined) return log

  const print = (line: string) => console.error(line)
  return new OperatorLog(config.name, { info: print, warn: print })
}
