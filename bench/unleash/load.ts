/** Sends a number of the mix's requests, and records their results. One seed gives every mode the same requests. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Call, HttpClient, Reply } from './http-client.ts'
import { type Action, type Kind, type Mix, REQUESTS_PER_DECK, type Visit } from './mix.ts'

const WARM_UP_CLIENTS = 4
/** The constants of the Park–Miller generator. */
const MULTIPLIER = 48_271
const MODULUS = 2 ** 31 - 1

export class Load implements Visit {
  readonly latenciesMs: Record<Kind, number[]> = { browser: [], script: [], sdk: [], write: [], readBack: [] }
  readonly errors: string[] = []
  checked = 0
  missed = 0
  readonly #actions: Action[] = []
  readonly #requests: number
  #state: number

  /** `requests` is a multiple of {@link REQUESTS_PER_DECK}. */
  constructor(mix: Mix, requests: number, seed: number) {
    this.#requests = requests
    this.#state = seed * MULTIPLIER
    for (let dealt = 0; dealt < requests; dealt += REQUESTS_PER_DECK) {
      const deck = mix.deck()
      while (deck.length > 0) this.#actions.push(...deck.splice(this.below(deck.length), 1))
    }
  }

  /** As fast as the application responds. */
  async flatOut(): Promise<this> {
    const remaining = this.#actions.values()
    const client = async () => {
      for (const action of remaining) await this.#run(action)
    }
    await Promise.all(Array.from({ length: WARM_UP_CLIENTS }, client))
    return this
  }

  /** With random arrivals that wait for no earlier response. */
  async atRate(requestsPerSecond: number): Promise<this> {
    const durationMs = (this.#requests / requestsPerSecond) * 1_000
    const begunAt = performance.now()
    const arrivals = this.#actions.map(() => begunAt + this.below(durationMs)).sort((a, b) => a - b)

    const running = [sleep(durationMs)]
    for (const [n, action] of this.#actions.entries()) {
      await sleep(Math.max(0, arrivals[n]! - performance.now()))
      running.push(this.#run(action))
    }
    await Promise.all(running)
    return this
  }

  below(limit: number): number {
    this.#state = (this.#state * MULTIPLIER) % MODULUS
    return Math.floor((this.#state / MODULUS) * limit)
  }

  async send(kind: Kind, client: HttpClient, call: Call): Promise<Reply> {
    const sentAt = performance.now()
    const reply = await client.send(call)
    this.latenciesMs[kind].push(performance.now() - sentAt)
    return reply
  }

  noteReadBack(hasWrite: boolean): void {
    this.checked++
    if (!hasWrite) this.missed++
  }

  async #run(action: Action): Promise<void> {
    await action(this).catch((error: Error) => this.errors.push(error.message))
  }
}
