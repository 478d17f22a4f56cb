/**
 * Stores this process's decisions on one server, and keeps the stored ones tidy while that server is the primary.
 *
 * **Beside older releases**, which know only large objects (`decision-objects.ts`):
 *
 * - This release reads both forms. While any server has an object, it also writes both.
 * - An object for a decision stays while a server is silent, or is not the primary's standby. That server may take
 *   writes, and a starting process of an older release needs the object to tell the two apart.
 * - An object for the new number of a timeline stays until the primary has left that timeline.
 * - A running process of an older release stores its decision again when it misses it. That is removed once a minute.
 */
import type pg from 'pg'
import type { Cluster, Decision } from '../../../../core/cluster/cluster.js'
import type { Node } from '../../../../core/node/node.js'
import { splitTimeline } from '../../../../core/position/timeline.js'
import type { Clock } from '../../../../core/support/clock.js'
import type { Driver } from '../../driver/driver.js'
import { type OwnQueryOptions, onOwnConnection } from '../../driver/own-connection.js'
import type { DecisionObject } from '../../server/decision-objects.js'
import { includes, parseStored } from '../../server/decisions.js'
import type { PostgresObservation } from '../../server/position-query.js'
import { storeDecision, tidyDecisions } from './store-decision.js'

/** The errors of a server that refuses: the role lacks a right, all transactions are read-only, or `template0` is gone. */
const REFUSED = new Set(['42501', '25006', '3D000'])
const TIDY_TIMEOUT_MS = 5_000
/** The pause after tidying has failed, or has removed an object. */
const TIDY_AGAIN_MS = 60_000

/** The nodes that had objects of an older release when they were last asked. */
const withObjects = new WeakSet<Node>()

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
    const store = (client: pg.Client, asObject: boolean) =>
      storeDecision(client, { ...decision, asObject }).then(() => true, ifRefused)
    const hasOlder = this.#cluster.nodes.some(node => withObjects.has(node))
    return this.#connected(timeoutMs, async client => (hasOlder && (await store(client, true))) || store(client, false))
  }

  /** Takes each answer that the monitor gets of this server. Tidies in the background, so nothing waits or fails. */
  notice({ stored }: PostgresObservation): void {
    if (stored !== undefined) this.#learn(stored)
    if (this.#untidy === undefined || this.#cluster.primary !== this.#node || this.#clock.now() < this.#notBefore) return
    const { lineage } = this.#node
    const follows = (other: Node) => other.reachable && other.role === 'replica' && other.lineage === lineage
    const isSettled = this.#cluster.nodes.every(other => other === this.#node || follows(other))
    const situation = `${this.#untidy} ${lineage} ${isSettled}`
    if (situation === this.#tidied) return
    const timelineId = Math.floor(splitTimeline(lineage ?? '')?.timelineId ?? 0)
    void this.#tidy(situation, ({ epoch = 0 }) => !isSettled || epoch >= timelineId)
  }

  close(): void {
    this.#closing.abort()
  }

  #learn(stored: string): void {
    const { all, own, objects } = parseStored(stored)
    if (objects.length > 0) withObjects.add(this.#node)
    else withObjects.delete(this.#node)
    this.#untidy = objects.length > 0 || !includes(own, all) ? stored : undefined
    if (this.#untidy === undefined) this.#tidied = undefined
  }

  async #tidy(situation: string, isNeeded: (object: DecisionObject) => boolean): Promise<void> {
    this.#notBefore = this.#clock.now() + TIDY_AGAIN_MS
    const tidy = (client: pg.Client) => tidyDecisions(client, isNeeded).catch(ifRefused)
    const options = { signal: this.#closing.signal, keepAlive: false }
    const hasRemoved = await this.#connected(TIDY_TIMEOUT_MS, tidy, options).catch(() => undefined)
    if (hasRemoved !== undefined) this.#tidied = situation
    if (hasRemoved === false) this.#notBefore = Number.NEGATIVE_INFINITY
  }
}

function ifRefused(error: unknown): false {
  if (!REFUSED.has((error as pg.DatabaseError).code ?? '')) throw error
  return false
}
