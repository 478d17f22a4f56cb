/**
 * Opens the monitor's connections to one server.
 *
 * A poll may take a second, and connecting may take longer: a distant server, a slow check of the password. If each
 * poll gave up its attempt, such a server would never be used, although the pool can connect. So one late attempt goes
 * on for as long as the pool's would, and a later poll takes its connection. Each poll still makes an attempt of its
 * own, since the late one may never be answered.
 */

import type { Duplex } from 'node:stream'
import type pg from 'pg'
import type { Clock, Timer } from '../../../../core/time/clock.ts'
import { type LimitOptions, within } from '../../../../core/time/settle-within.ts'
import { connectClient, destroy } from '../driver.ts'

/** A server has not answered by the deadline. */
export class LateError extends Error {
  constructor() {
    super('did not answer in time')
  }
}

/** For a wait whose time-out counts against the server. */
export const SERVER_LIMIT: LimitOptions = { skipsStandstill: true, lateError: () => new LateError() }

/** Settles like `work`, or rejects with {@link LateError} at the deadline. Does not end `work`. */
export function byDeadline<T>(work: Promise<T>, deadline: number, clock: Clock): Promise<T> {
  return within(clock, Math.max(1, deadline - clock.now()), () => work, SERVER_LIMIT)
}

interface Attempt {
  readonly client: pg.Client
  readonly connected: Promise<pg.Client>
  isConnected: boolean
  limit?: Timer
}

export class Dialer {
  readonly #newClient: () => pg.Client
  readonly #clock: Clock
  readonly #timeoutMs: number
  readonly #onDial: (socket: Duplex | undefined) => void
  #late: Attempt | undefined
  #current: Attempt | undefined

  /** `timeoutMs`: how long a late attempt may go on. */
  constructor(newClient: () => pg.Client, clock: Clock, timeoutMs: number, onDial: (socket: Duplex | undefined) => void) {
    this.#newClient = newClient
    this.#clock = clock
    this.#timeoutMs = timeoutMs
    this.#onDial = onDial
  }

  /** Resolves to an open connection. Rejects with the driver's error, or with {@link LateError} at the deadline. */
  async connect(deadline: number): Promise<pg.Client> {
    const own = this.#late?.isConnected ? this.#late : this.#begin()
    this.#current = own
    const ofLate = this.#late?.connected.catch(() => own.connected) ?? own.connected
    let taken: pg.Client | undefined
    try {
      taken = await byDeadline(Promise.race([own.connected, ofLate]), deadline, this.#clock)
      return taken
    } catch (error) {
      if (error instanceof LateError && this.#late === undefined && this.#current === own) this.#keep(own)
      throw error
    } finally {
      this.#current = undefined
      if (taken !== undefined) this.#dropLate(taken)
      if (own.client !== taken && own !== this.#late) destroy(own.client)
    }
  }

  /** Ends the late attempt, if there is one. */
  rest(): void {
    this.#dropLate()
  }

  /** Ends all attempts. */
  close(): void {
    this.#dropLate()
    if (this.#current !== undefined) destroy(this.#current.client)
    this.#current = undefined
  }

  #begin(): Attempt {
    const client = this.#newClient()
    const connected = connectClient(client).then(() => {
      attempt.isConnected = true
      return client
    })
    this.#onDial(client.connection?.stream)

    const attempt: Attempt = { client, connected, isConnected: false }
    const onBroken = () => {
      if (this.#late === attempt) this.#dropLate()
    }
    client.on('error', onBroken).on('end', onBroken)
    connected.catch(onBroken)
    return attempt
  }

  #keep(attempt: Attempt): void {
    this.#late = attempt
    attempt.limit = this.#clock.setTimer(() => this.#dropLate(), this.#timeoutMs)
    ;(attempt.client as pg.Client & { unref(): void }).unref()
  }

  #dropLate(except?: pg.Client): void {
    const late = this.#late
    this.#late = undefined
    late?.limit?.cancel()
    if (late !== undefined && late.client !== except) destroy(late.client)
  }
}
