/** The core only passes a write policy on, from the caller to a tracker and from there to the engine. */

declare const IS_WRITE_POLICY: unique symbol

/** When to acknowledge a write: `COMMITTED`, or the result of `appliedOn()` or `quorum()`. */
export interface WritePolicy {
  /** The name in events and errors. */
  readonly name: string
  /** The longest that the acknowledgement is delayed, in milliseconds. */
  readonly timeoutMs: number
  /** What happens on timeout: see {@link AcknowledgeOptions}. */
  readonly onTimeout: 'error' | 'return'
  readonly [IS_WRITE_POLICY]: true
}
