/** The options of a statement, with those that only the optional modes read. */

import type { Lease } from '../core/engine/engine.ts'
import type { ModeRead } from '../core/seam/mode.ts'
import type { RouteOptions } from '../core/seam/read-options.ts'
import type { PlainWriteOptions } from '../core/seam/write-options.ts'
import type { Bookmark } from './bookmarks/bookmark.ts'
import type { OwnValue } from './caches/own-values.ts'
import type { Session } from './sessions/session/session.ts'

export interface OrderOptions extends RouteOptions {
  /**
   * @internal The caller whose reads must not go backwards (`order/callers.ts`). Default: the session, if it has commit
   * wait.
   */
  readonly bookmark?: Bookmark | undefined
  /** @internal For a lag check: the session whose replica should answer, although the check ignores that session's writes. */
  readonly lagCheckOf?: Session | undefined
}

export interface ReadOptions<R> extends OrderOptions {
  /** Lets the session cache serve the read with the user's own recent value. For sessions only. */
  readonly own?: OwnValue<R> | undefined
}

export interface WriteOptions<R, L extends Lease = Lease> extends PlainWriteOptions<L> {
  /** Puts the rows that the write returns into the session cache, for the same user's next reads. For sessions only. */
  readonly own?: OwnValue<R> | undefined
  /** @internal See `OrderOptions.bookmark`. */
  readonly bookmark?: Bookmark | undefined
}

/** A read with the options that keep it in order. */
export interface ReadInOrder extends ModeRead {
  readonly options: OrderOptions
}
