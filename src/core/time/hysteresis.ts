/** An alarm threshold that does not flap: short peaks and short dips of the measured value do not switch it. */
/** A replica is far behind when its replication delay stays above this for `HYSTERESIS_DEFAULTS.holdMs`. Milliseconds. */
export const FAR_BEHIND_MS = 1_000

/** By default, an alarm goes on after 30 s above its threshold. It goes off after 30 s below 80 % of the threshold. */
export const HYSTERESIS_DEFAULTS = Object.freeze({ holdMs: 30_000, release: 0.8 })

export interface HysteresisOptions {
  /** How long the value must stay beyond the limit before the alarm goes on or off. Milliseconds. */
  readonly holdMs: number
  /** The alarm goes off only when the value is below this share of the threshold (0.8: 80 %). */
  readonly release: number
  /** Whether the alarm is on at the beginning. Default false. */
  readonly raised?: boolean
}

/**
 * An alarm for a measured value. It goes on when the value has been above `threshold` for `holdMs`. It goes off
 * when the value has been below `release` × `threshold` for `holdMs`.
 */
export class Hysteresis {
  readonly threshold: number
  readonly #release: number
  readonly #holdMs: number
  #raised: boolean
  /** Since when the value has been beyond the limit that switches the alarm on or off. `undefined`: it is not beyond. */
  #since: number | undefined

  constructor(threshold: number, options: HysteresisOptions = HYSTERESIS_DEFAULTS) {
    this.threshold = threshold
    this.#release = threshold * options.release
    this.#holdMs = options.holdMs
    this.#raised = options.raised ?? false
  }

  /** Whether the alarm is on. */
  get raised(): boolean {
    return this.#raised
  }

  /** Whether the alarm will go on or off if the value stays as it is until `holdMs` have passed. */
  get isPending(): boolean {
    return this.#since !== undefined
  }

  /** Reports that the value could not be measured: the alarm stays on or off, and `holdMs` begins anew. */
  skip(): void {
    this.#since = undefined
  }

  /** Switches the alarm on or off without a measurement. */
  set(raised: boolean): void {
    this.#raised = raised
    this.#since = undefined
  }

  /** Reports a measured value. Returns `true` when this has switched the alarm on or off. */
  update(value: number, now: number): boolean {
    const contrary = this.#raised ? value < this.#release : value > this.threshold
    if (!contrary) {
      this.#since = undefined
      return false
    }
    this.#since ??= now
    if (now - this.#since < this.#holdMs) return false
    this.#raised = !this.#raised
    this.#since = undefined
    return true
  }
}
