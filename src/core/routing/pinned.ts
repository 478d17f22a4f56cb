/** The deprecated name of the rung `sticky()`. */
import { checkOptions } from '../support/options.js'
import type { Rung } from './ladder.js'
import { STICKY_OPTIONS, type StickyOptions, sticky } from './sticky.js'

/** @deprecated Use {@link StickyOptions}. */
export type PinnedOptions = StickyOptions

/** @deprecated Use {@link sticky}. This is the same rung, but its name in outcomes and metrics is `pinned`. */
export function pinned(options: PinnedOptions = {}): Rung {
  checkOptions('pinned()', options, STICKY_OPTIONS)
  return { ...sticky(options), name: 'pinned' }
}
