/** Stores this process's decisions on one server, and keeps the stored ones tidy while that server is the primary. */
import type pg from 'pg'
import type { Cluster, Decision } from '../../../../core/cluster/cluster.ts'
import type { Node } from '../../../../core/node/node.ts'
import type { Clock } from '../../../../core/time/clock.ts'
import type { Driver } from '../../driver/driver.ts'
import { type OwnQueryOptions, onOwnConnection } from '../../driver/own/own-connection.ts'
import { includes, parseStored } from '../../server/decisions.ts'
import type { PostgresObservation } from '../../server/position-query.ts'
import { storeDecision, tidyDecisions } from './store-decision.ts'

/** The errors of a server that refuses: the role lacks a right, all transactions are read-only, or `template0` is gone. */
const REFUSED = new Set(['42501', '25006', '3D000'])
const TIDY_TIMEOUT_MS = 5_000
/** The pause after tidying has failed. */
const TIDY_AGAIN_MS = 60_000

export class DecisionKeeper {
  readonly #node: Node
  readonly #cluster: Cluster
  readonly #clock: Clock
  readonly #connected: <T>(timeoutMs: number, work: (client: pg.Client) => Promise<T>, options?: OwnQueryOptions) => Promise<T>
  readonly #closing = new AbortController()
  /** The server's last column `stored`, if it leaves something to tidy. */
  #untidy: string | undefined
  /** The situation that was tidied last. What is left of it cannot be tidied by this user. */
  #tidied: string | undefined
  #notBefore = Number.NEGATIVE_INFINITY

  constructor(node: Node, cluster: Cluster, driver: Driver, config: pg.ClientConfig, clock: Clock) {
    this.#node = node
    this.#cluster = cluster
    this.#clock = clock
    this.#connected = (timeoutMs, work, options) => onOwnConnection(driver, config, timeoutMs, clock, work, options)
  }

  /** See `EngineNode.decide`. */
  async decide(decision: Omit<Decision, 'node'>, timeoutMs: number): Promise<boolean> {
    return this.#connected(timeoutMs, client => storeDecision(client, decision).then(() => true, ifRefused))
  }

  /** Takes each answer that the monitor gets of this server. Tidies in the background, so nothing waits or fails. */
  notice({ stored }: PostgresObservation): void {
    if (stored !== undefined) this.#learn(stored)
    if (this.#untidy === undefined || this.#cluster.primary !== this.#node || this.#clock.now() < this.#notBefore) return

    const situation = `${this.#untidy} ${this.#node.position.timeline}`
    if (situation !== this.#tidied) void this.#tidy(situation)
  }

  close(): void {
    this.#closing.abort()
  }

  #learn(stored: string): void {
    const { all, own, objects } = parseStored(stored)
    this.#untidy = objects.length > 0 || !includes(own, all) ? stored : undefined
    if (this.#untidy === undefined) this.#tidied = undefined
  }

  async #tidy(situation: string): Promise<void> {
    this.#notBefore = this.#clock.now() + TIDY_AGAIN_MS
    const tidy = (client: pg.Client) => tidyDecisions(client).catch(ifRefused)
    try {
      await this.#connected(TIDY_TIMEOUT_MS, tidy, { signal: this.#closing.signal, keepAlive: false })
      this.#tidied = situation
      this.#notBefore = Number.NEGATIVE_INFINITY
    } catch {
      // The stored decisions stay valid as they are, and a later poll retries.
    }
  }
}

function ifRefused(error: unknown): false {
  if (!REFUSED.has((error as pg.DatabaseError).code ?? '')) throw error
  return false
}
