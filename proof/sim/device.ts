import type { DevicePlan } from './schedule.ts'
import { type TokenCarrier, tokenCarrier } from './token-carrier.ts'

/** One device: it keeps tokens, and decides the order of its requests. */
export class Device {
  readonly plan: DevicePlan
  readonly carrier: TokenCarrier
  /** Whether a router has got another user's token from this device. */
  hasSentOtherUser = false
  /** Settles when all requests have been answered. */
  #all: Promise<unknown> = Promise.resolve()
  /** Settles when the last request that must run alone has been answered. */
  #alone: Promise<unknown> = Promise.resolve()

  constructor(plan: DevicePlan, random: () => number) {
    this.plan = plan
    this.carrier = tokenCarrier(plan.carrier, random)
  }

  /** Sends a request in its turn. A `parallel` request waits only for requests that must run alone. */
  send<T>(parallel: boolean, request: () => Promise<T>): Promise<T> {
    const answered = (parallel ? this.#alone : this.#all).then(request)
    if (parallel) this.#all = Promise.allSettled([this.#all, answered])
    // This request was sent after all earlier requests had been answered.
    else this.#all = this.#alone = answered.then(ignore, ignore)
    return answered
  }
}

function ignore(): void {}
