/**
 * Measures how long the writes of each other region take to arrive in this one.
 *
 * **Why the obvious ways fail.** A timestamp in a replicated row compares the clocks of two regions. The time since the last
 * arrival makes an idle region look late. And the waits of travellers say nothing while nobody travels.
 *
 * **The probe.** This process fetches the other primary's position, and has it written to a row there (`region-rows.ts`).
 * The lag is the time until that row is visible here, on this process's clock. It includes the trip of the statement that
 * writes the row, so it is an upper bound. While probes are missing, the lag is at least the age of the oldest.
 *
 * **An unreachable region** gets a probe without a position, so its lag grows until a later probe arrives. The same ends a
 * probe that a failover has lost.
 */
import { Position } from '../../core/position/position.ts'
import type { Clock, Timer } from '../../core/time/clock.ts'
import type { Arrivals } from './arrivals.ts'

/** The replication from another region to this one. */
export interface RegionLag {
  /** The name of the other region. */
  readonly from: string
  /** How long its writes take to arrive, in milliseconds. This keeps growing while replication is stopped or unobservable. */
  readonly lagMs: number
  /** Whether its primary answered the latest probe. */
  readonly reachable: boolean
}

/** The part of `OtherRegion` that a probe uses. */
interface ProbedRegion {
  readonly name: string
  readonly isReachable: boolean
  whenPolled(): Promise<void>
  locate(written: Position, isUnsure: boolean): Promise<{ readonly position: Position } | undefined>
}

interface Probe {
  readonly at: number
  /** `undefined`: the region did not answer. */
  readonly position: Position | undefined
}

const MAX_PROBES = 100
/** Checks for arrivals pause for this share of a probe's age, so that a stopped region causes little load. */
const PAUSE = Object.freeze({ shareOfAge: 0.2, minMs: 50, maxMs: 1_000 })

export class RegionLagMeter {
  readonly #other: ProbedRegion
  readonly #arrivals: Arrivals
  readonly #clock: Clock
  /** The probes that have not arrived, oldest first. */
  #pending: Probe[] = []
  /** How long the latest probe to arrive has taken. */
  #measuredMs = 0
  /** `undefined` until the first probe. */
  #isReachable: boolean | undefined
  #isProbing = false
  #timer: Timer | undefined

  constructor(other: ProbedRegion, arrivals: Arrivals, clock: Clock) {
    this.#other = other
    this.#arrivals = arrivals
    this.#clock = clock
  }

  /** `undefined`: nothing is being measured. */
  get lag(): RegionLag | undefined {
    if (this.#isReachable === undefined) return undefined

    const lagMs = Math.max(this.#measuredMs, this.#ageOf(this.#pending[0]))
    return { from: this.#other.name, lagMs, reachable: this.#isReachable }
  }

  /** Sends one probe, which is dropped if `signal` aborts meanwhile. Never rejects. */
  async probe(signal?: AbortSignal): Promise<void> {
    if (this.#isProbing) return

    this.#isProbing = true
    const position = await this.#announcePosition().catch(() => undefined)
    this.#isProbing = false
    if (signal?.aborted) return

    // Thinning keeps the oldest probe, and can only overstate the lag.
    if (this.#pending.length >= MAX_PROBES) this.#pending = this.#pending.filter((_, index) => index % 2 === 0)
    this.#pending.push({ at: this.#clock.now(), position })
    this.#isReachable = position !== undefined
    this.#scheduleCheck()
  }

  /** Forgets the measurement, because an outdated value could hide a stopped region. */
  stop(): void {
    this.#timer?.cancel()
    this.#timer = undefined
    this.#pending = []
    this.#measuredMs = 0
    this.#isReachable = undefined
  }

  async #announcePosition(): Promise<Position | undefined> {
    await this.#other.whenPolled()
    if (!this.#other.isReachable) return undefined

    const located = await this.#other.locate(Position.zero, true)
    return located?.position.isZero ? undefined : located?.position
  }

  /** Keeps a check that is already scheduled. Otherwise frequent probes would postpone it for ever. */
  #scheduleCheck(): void {
    const awaited = this.#pending.find(({ position }) => position !== undefined)
    if (awaited === undefined || this.#timer !== undefined) return

    const pauseMs = Math.min(PAUSE.maxMs, Math.max(PAUSE.minMs, this.#ageOf(awaited) * PAUSE.shareOfAge))
    this.#timer = this.#clock.setTimer(() => void this.#check(), pauseMs)
  }

  async #check(): Promise<void> {
    this.#timer = undefined
    await this.#arrivals.refresh()

    const hasArrived = ({ position }: Probe) => position !== undefined && this.#arrivals.missingOf(position).isZero
    const arrived = this.#pending.splice(0, this.#pending.findLastIndex(hasArrived) + 1)
    if (arrived.length > 0) this.#measuredMs = this.#ageOf(arrived.at(-1))
    this.#scheduleCheck()
  }

  #ageOf(probe: Probe | undefined): number {
    return probe === undefined ? 0 : this.#clock.now() - probe.at
  }
}
