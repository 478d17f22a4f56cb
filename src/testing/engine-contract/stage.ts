/** Helpers for the tests of an engine: a cluster, `Database` objects that close after the test, and waits with a deadline. */
import assert from 'node:assert/strict'
import { Cluster } from '../../core/cluster/cluster.ts'
import type { EngineNode, Lease, NodeSpec } from '../../core/engine/engine.ts'
import type { Observation } from '../../core/position/timeline.ts'
import { type Clock, systemClock } from '../../core/time/clock.ts'
import { within } from '../../core/time/settle-within.ts'
import { Database } from '../../database/database.ts'
import type { DatabaseConfig } from '../../database/database-config.ts'
import { Session } from '../../modes/sessions/session/session.ts'
import type { ConsistencyToken } from '../../modes/sessions/token/codec.ts'
import type { ContractClient, ContractCluster } from './engine-under-test.ts'

/** How long a test waits for one operation, unless `patienceMs` is set. This is to end tests that hang. */
const PATIENCE_MS = 15_000
const PAUSE_MS = 5

type AnyNode = EngineNode & { readonly spec: NodeSpec }

/** A Tidemark `Database` on the test cluster, with a client and sessions. */
export interface Opened {
  readonly database: Database<Lease, NodeSpec, AnyNode>
  readonly client: ContractClient
  session(token?: ConsistencyToken): Session
  node(name: string): AnyNode
}

export interface OpenOptions extends Omit<DatabaseConfig, 'secret' | 'logger' | 'clock'> {
  /** Default: all nodes of the cluster. */
  readonly specs?: readonly NodeSpec[]
}

export class Stage {
  readonly cluster: ContractCluster
  readonly clock: Clock
  readonly #patienceMs: number
  readonly #closing: (() => Promise<void>)[] = []
  readonly #held = new Set<Lease>()

  constructor(cluster: ContractCluster) {
    this.cluster = cluster
    this.clock = cluster.clock ?? systemClock
    this.#patienceMs = cluster.patienceMs ?? PATIENCE_MS
  }

  /** A new key. */
  newKey(): string {
    return `key ${++keys}`
  }

  get nodes(): readonly string[] {
    return [this.cluster.primary, ...this.cluster.replicas]
  }

  async open({ specs = this.nodes.map(node => this.cluster.spec(node)), ...config }: OpenOptions = {}): Promise<Opened> {
    const database = new Database<Lease, NodeSpec, AnyNode>(this.cluster.engine, specs, {
      ...config,
      secret: 'a secret of the engine contract',
      logger: { warn: () => {} },
      clock: this.clock,
    })

    this.#closing.push(() => database.close())
    await this.settled(database.start(), 'the start of a database')
    const client = this.cluster.client(database.executor)
    return {
      database,
      client,
      session: token => new Session(database.sessions, token, { guarantee: config.guarantee }),
      node: name => database.nodes.find(({ spec }) => spec.id === name)!,
    }
  }

  /** Connects to a node by the engine alone, without the monitor that polls the node's position. */
  bare(name: string): AnyNode {
    const spec = this.cluster.spec(name)
    const node = this.cluster.engine.connect(spec, new Cluster([spec]))
    this.#closing.push(() => node.close())
    return node
  }

  /** Runs `undo` at the end of the case. */
  finally(undo: () => Promise<void>): void {
    this.#closing.push(undo)
  }

  /** Takes a connection. Give it back with {@link release}. If the test fails before that, `end` closes it. */
  async acquire(node: EngineNode): Promise<Lease> {
    const lease = node.take() ?? (await this.settled(node.acquired(), `a connection to ${node.spec.id}`))
    this.#held.add(lease)
    return lease
  }

  release(lease: Lease, discard = false): void {
    if (this.#held.delete(lease)) lease.release(discard)
  }

  /** Takes a connection to the node, and asks the server behind it for its position. */
  async where(node: EngineNode): Promise<Observation> {
    const lease = await this.acquire(node)
    const seen = await this.settled(node.locate(lease), `the position of ${node.spec.id}`)
    this.release(lease)
    return seen
  }

  async until(condition: () => boolean | Promise<boolean>, what: string): Promise<void> {
    const deadline = this.clock.now() + this.#patienceMs
    while (!(await condition())) {
      assert.ok(this.clock.now() < deadline, `not within ${this.#patienceMs} ms: ${what}`)
      await new Promise<void>(resolve => this.clock.setTimer(resolve, PAUSE_MS, { keepAlive: true }))
    }
  }

  /** Waits for `work`, and returns its result. Throws an `AssertionError` if that takes too long. */
  async settled<T>(work: Promise<T>, what: string): Promise<T> {
    const lateError = () => new assert.AssertionError({ message: `hangs: ${what}` })
    return within(this.clock, this.#patienceMs, () => work, { lateError })
  }

  /** The error of `work`. Fails if `work` succeeds. */
  failure(work: Promise<unknown>, what: string): Promise<unknown> {
    const failing = work.then(
      () => SUCCEEDED,
      (error: unknown) => error,
    )
    const failed = this.settled(failing, what).then(outcome => {
      assert.notEqual(outcome, SUCCEEDED, `must fail: ${what}`)
      return outcome
    })
    // If the case fails earlier, nothing awaits this promise. Its rejection must not end the process.
    failed.catch(() => {})
    return failed
  }

  /** Undoes and closes everything of the case, the newest first. */
  async end(): Promise<void> {
    for (const lease of this.#held) this.release(lease, true)
    const errors: unknown[] = []
    for (const close of this.#closing.splice(0).reverse()) {
      await this.settled(close(), 'the end of a case').catch(error => errors.push(error))
    }
    // All the others have run, so the next case finds the cluster as it was.
    if (errors.length > 0) throw errors[0]
  }
}

const SUCCEEDED = Symbol('succeeded')
/**
 * The number of keys that tests have created. It is global, since several tests may share one cluster, and each key must be
 * new.
 */
let keys = 0
