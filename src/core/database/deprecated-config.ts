/** The deprecated parts of a database's configuration: `onWarning` and `checkBounds`. */

import type { Logger } from '../events/operator-log.js'
import { MAX_TIMER_MS, number } from '../support/kinds.js'
import { checkOptions } from '../support/options.js'
import type { DatabaseConfig } from './database-config.js'

/** The configured logger. With `onWarning`, a logger that passes each warning to that function, too. */
export function loggerOf({ logger, onWarning }: DatabaseConfig): Logger | undefined {
  if (onWarning === undefined) return logger
  // The results are returned, so that `OperatorLog` notices a function that rejects.
  const warners = [onWarning, (message: string) => logger?.warn(message)]
  return { info: message => logger?.info?.(message), warn: message => Promise.all(warners.map(async warn => warn(message))) }
}

const BOUNDS = ['pollIntervalMs', 'pollTimeoutMs', 'storeTimeoutMs', 'maxWaiting'] as const

/**
 * Throws `ConfigurationError` if a time or a limit of the configuration is not a number above 0, or is too great for a
 * timer. `names`: the engine's own options of this kind.
 *
 * @deprecated Use {@link checkOptions} with {@link DATABASE_OPTIONS}, which checks every option.
 */
export function checkBounds<C extends DatabaseConfig>(config: C, names: readonly (keyof C & string)[] = []): void {
  const bound = number({ above: 0, max: MAX_TIMER_MS })
  for (const name of [...BOUNDS, ...names]) checkOptions('the configuration', { [name]: config[name] }, { [name]: bound })
}
