/**
 * The deprecated exports of `tidemark` and `tidemark/engine`. Only entry points import this file.
 * A deprecated member or option stays in its type, and so do the types that it needs.
 */
import type { DatabaseConfig } from './core/database/database-config.js'
import type { Rung } from './core/routing/ladder.js'
import { STICKY_OPTIONS, type StickyOptions, sticky } from './core/routing/sticky.js'
import { MAX_TIMER_MS, number } from './core/support/kinds.js'
import { checkOptions } from './core/support/options.js'

/** @deprecated Use {@link StickyOptions}. */
export type PinnedOptions = StickyOptions

/** @deprecated Use {@link sticky}. This is the same rung, but its name in outcomes and metrics is `pinned`. */
export function pinned(options: PinnedOptions = {}): Rung {
  checkOptions('pinned()', options, STICKY_OPTIONS)
  return { ...sticky(options), name: 'pinned' }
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
