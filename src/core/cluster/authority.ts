/**
 * Follows an authority that chooses the primary outside of Tidemark (rule 8 in ARCHITECTURE.md): a failover manager,
 * or an address that always leads to the primary. With an authority Tidemark never chooses a primary itself.
 *
 * **Before the authority's first answer** Tidemark treats no node as the primary. Writes are refused, reads go on.
 *
 * **While the authority is silent, its last answer stands.** That is safe, since an answer alone never sends writes to
 * a server:
 *
 * - The named server must still answer and take writes. Otherwise writes fail.
 * - No other server gets writes before the authority names it.
 * - The authority may have replaced the named server meanwhile. If the old server still takes writes then, all
 *   programs go on writing there, with Tidemark or without. Only the failover manager can stop the old server.
 *
 * **A late answer counts.** After `timeoutMs`, Tidemark repeats the query, since the first request may hang on a dead
 * host. The earlier requests stay open, since the authority may only be slow. The first outcome ends the query, and
 * the others are ignored. So each answer that counts was asked for after the one before it, and is never the older one.
 *
 * **When Tidemark asks the authority**: at once when a server begins or ceases to take writes. Then again after
 * longer and longer pauses, for the authority may need a moment to choose the next primary. The pauses are partly
 * random, so that many processes do not ask at the same moments.
 */

import { Node } from '../node/node.ts'
import { MAX_TIMER_MS } from '../support/kinds.ts'
import type { Clock, Timer } from '../time/clock.ts'
import type { Settled } from '../time/settle-within.ts'
import { untilAborted } from '../time/until-aborted.ts'
import type { Cluster } from './cluster.ts'

export interface Authority {
  /** Its name in messages. Must not contain a password. */
  readonly name: string
  /**
   * Queries the authority for the current primary. Rejects with the reason if the authority does not name one. `signal`
   * aborts after five times `pollTimeoutMs` at the latest. Several calls may run at once.
   */
  ask(signal: AbortSignal): Promise<ChosenServer>
}

/** The server that an authority has named. */
export interface ChosenServer {
  /** Its name in messages. */
  readonly name: string
  /**
   * Whether `node` is the server that the authority has named. It compares the known state of both, without querying a
   * server.
   */
  isAt(node: Node): boolean
}

/** The state of the `authority`, as `db.authority` returns it. */
export interface AuthorityStatus {
  readonly name: string
  /**
   * The server that the authority last named as the primary. `undefined` if it has not responded yet, or named a server that
   * is not configured.
   */
  readonly primary: string | undefined
  /** Why the authority's last response is missing or cannot be followed. */
  readonly problem: string | undefined
}

export interface FollowerContext {
  readonly cluster: Cluster
  readonly clock: Clock
  /** An authority that takes longer to answer is asked again. */
  readonly timeoutMs: number
  /** Asks every node for its role and position, on a new connection. Resolves when each has answered or failed. */
  refresh(): Promise<void>
  warn(message: string): void
  /** Whether this process has stopped asking servers, since no request came. Then it asks the authority only after `start`. */
  isIdle(): boolean
}

/** An authority that has not answered for this long counts as silent. */
export const authorityLimitMs = (pollTimeoutMs: number): number => Math.min(5 * pollTimeoutMs, MAX_TIMER_MS)

const SHORTEST_PAUSE_MS = 100
const LONGEST_PAUSE_MS = 10_000
/**
 * The longest pause between two queries to the authority while there is no primary. It is short: the authority will
 * soon name another server, or an operator will soon repair the old primary.
 */
const LONGEST_PAUSE_WITHOUT_PRIMARY_MS = 1_000

export class AuthorityFollower {
  readonly #authority: Authority
  readonly #context: FollowerContext
  /** The node that the authority named last. If there is none, a placeholder that can never take writes. */
  #named: Node
  /** The operator's choice. It counts more than the authority's. */
  #operators: Node | undefined
  #problem: string | undefined
  /**
   * The kind of problem that the last warning was about. The same kind causes no second warning until the authority has
   * named a known node.
   */
  #warned: string | undefined
  /** The servers that take writes, with their incarnations. */
  readonly #writers = new Map<Node, string | undefined>()
  #isQuerying = false
  /** The servers have changed since the authority was last asked for the primary. */
  #isOutdated = false
  #isStopped = false
  #timer: Timer | undefined
  /** The abort signal of the last query to the authority. */
  #signal: AbortSignal | undefined
  /** Ends the last query to the authority, if it is still open. */
  #endQuery = () => {}
  /** Set while a query has no outcome. Sends it again after the shortest pause. */
  #repeatSoon: (() => void) | undefined
  #pauseMs = SHORTEST_PAUSE_MS
  #answeredAt = Number.NEGATIVE_INFINITY

  /** Hands the choice of the primary over to `authority`. No node is the primary until `start` has brought an answer. */
  constructor(authority: Authority, context: FollowerContext) {
    this.#authority = authority
    this.#context = context
    this.#named = this.#nobody('it has not responded yet')
    this.#appoint()
    for (const node of context.cluster.nodes) this.#notice(node)
    context.cluster.onChange(node => this.#notice(node))
  }

  get status(): AuthorityStatus {
    const isNode = this.#context.cluster.nodes.includes(this.#named)
    return { name: this.#authority.name, primary: isNode ? this.#named.id : undefined, problem: this.#problem }
  }

  /**
   * Asks the authority now, and again and again from then on. Resolves when the first answer has come, or the
   * authority counts as silent. Requests wait for this. So it waits for a late answer only if writes would fail without
   * that answer, and the authority has had no problem so far. Never rejects.
   *
   * `polled`: the servers are being polled at the same time, and the answer is compared with them only afterwards.
   */
  start(polled?: Promise<unknown>): Promise<void> {
    const mayGoOn = () => this.#context.cluster.writable || this.#problem !== undefined
    this.#timer?.cancel()
    return new Promise(resolve => {
      const onLate = () => void Promise.resolve(polled).then(() => mayGoOn() && resolve())
      void this.#query(onLate, polled).then(resolve)
    })
  }

  /**
   * Makes `node` the operator's choice of a primary. It counts more than the authority's choice, until the operator
   * chooses again. `undefined`: the authority's choice counts again.
   */
  overrule(node: Node | undefined): void {
    this.#operators = node
    this.#appoint()
  }

  stop(): void {
    this.#isStopped = true
    this.#timer?.cancel()
    this.#endQuery()
  }

  #appoint(): void {
    this.#context.cluster.appoint(this.#operators ?? this.#named)
  }

  /**
   * Creates a placeholder, which is appointed as the primary while the authority has named no known node. So no node
   * gets writes. The placeholder's name appears in the messages that say why.
   */
  #nobody(why: string): Node {
    return new Node({ id: `the server that ${this.#authority.name} names (${why})` })
  }

  #notice(node: Node): void {
    if (!this.#context.cluster.nodes.includes(node)) this.#leave(node)
    const writes = node.health.reachable && node.role === 'primary' && node.twinOf === undefined ? node.incarnation : undefined
    if (writes === this.#writers.get(node)) return
    this.#writers.set(node, writes)
    this.#pauseMs = SHORTEST_PAUSE_MS
    // The open request may have got "no leader" from every live member, and wait only for a silent one.
    this.#repeatSoon?.()
    if (this.#isQuerying) this.#isOutdated = true
    // Not before the start, and never more often than the shortest pause allows.
    else if (this.#timer !== undefined && !this.#isStopped)
      this.#queryIn(this.#answeredAt + SHORTEST_PAUSE_MS - this.#context.clock.now())
  }

  /**
   * Handles the removal of a node. Without an appointed primary, the cluster would choose one itself. So if the
   * appointed node was removed, another node or a placeholder is appointed at once.
   */
  #leave(node: Node): void {
    this.#writers.delete(node)
    if (node === this.#operators) this.#operators = undefined
    if (node === this.#named) this.#named = this.#nobody(`${node.id}, which was removed`)
    this.#appoint()
  }

  #queryIn(pauseMs: number): void {
    this.#timer?.cancel()
    const query = () => {
      if (!this.#context.isIdle()) void this.#query()
    }
    this.#timer = this.#context.clock.setTimer(query, Math.max(0, pauseMs))
  }

  async #query(onLate?: () => void, polled?: Promise<unknown>): Promise<void> {
    const { clock } = this.#context
    this.#isQuerying = true
    this.#isOutdated = false
    const signal = this.#beginQuery()
    const answer = await this.#firstOutcome(signal, onLate)
    if (polled !== undefined) await polled
    // A later query to the authority has replaced this one.
    if (signal !== this.#signal) return
    // The polls have shown a change, which may be newer than this answer.
    if (polled !== undefined && this.#isOutdated && !this.#isStopped) return this.#query(onLate)
    if ('value' in answer) await this.#follow(answer.value)
    else this.#miss(answer.cause)
    if (this.#isStopped || signal !== this.#signal) return

    this.#isQuerying = false
    this.#answeredAt = clock.now()
    this.#queryIn(this.#isOutdated ? SHORTEST_PAUSE_MS : this.#nextPause())
  }

  /** Sends the query every `timeoutMs`, and after a change of the servers, until one request has ended or `signal` aborts. */
  async #firstOutcome(signal: AbortSignal, onLate?: () => void): Promise<Settled<ChosenServer>> {
    const { clock, timeoutMs } = this.#context
    let timer: Timer | undefined
    let repeat: Timer | undefined
    const request = async () => this.#authority.ask(signal)
    const first = new Promise<ChosenServer>((resolve, reject) => {
      const send = () => {
        if (timer !== undefined) onLate?.()
        timer = clock.setTimer(send, timeoutMs, { keepAlive: true })
        request().then(resolve, reject)
      }
      this.#repeatSoon = () => {
        repeat?.cancel()
        repeat = clock.setTimer(() => request().then(resolve, reject), SHORTEST_PAUSE_MS)
      }
      send()
    })

    try {
      return { value: await untilAborted(first, signal) }
    } catch (cause) {
      return { cause }
    } finally {
      timer?.cancel()
      repeat?.cancel()
      if (signal === this.#signal) this.#repeatSoon = undefined
    }
  }

  /**
   * Aborts the previous query to the authority, and returns the signal for the next one. The signal aborts at the
   * time-out, not when the answer comes. An authority may have several servers, and the others may still be
   * answering. They may log an error for each answer that is cut off.
   */
  #beginQuery(): AbortSignal {
    const { clock, timeoutMs } = this.#context
    this.#endQuery()
    const internalQuery = new AbortController()
    this.#signal = internalQuery.signal
    const limitMs = authorityLimitMs(timeoutMs)
    const deadline = clock.setTimer(() => internalQuery.abort(new Error(`no answer within ${limitMs} ms`)), limitMs)
    this.#endQuery = () => {
      deadline.cancel()
      internalQuery.abort()
    }
    return internalQuery.signal
  }

  #nextPause(): number {
    const { cluster, clock } = this.#context
    const pauseMs = Math.min(this.#pauseMs, cluster.writable ? LONGEST_PAUSE_MS : LONGEST_PAUSE_WITHOUT_PRIMARY_MS)
    this.#pauseMs = 2 * pauseMs
    return pauseMs * (0.75 + clock.random() / 2)
  }

  async #follow(chosen: ChosenServer): Promise<void> {
    const { cluster, refresh } = this.#context
    const find = () => {
      const named = cluster.nodes.filter(node => !node.balanced && chosen.isAt(node))
      const used = named.filter(({ twinOf }) => twinOf === undefined)
      return used.find(({ health }) => health.reachable) ?? used[0] ?? named[0]
    }

    const internalQuery = this.#signal
    let node = find()
    if (node === undefined) {
      // The server may have restarted, or a node's address may lead to it only since a moment ago.
      await refresh()
      node = find()
    }

    // Meanwhile the authority may have been asked again. The later answer counts.
    if (this.#isStopped || internalQuery !== this.#signal) return
    if (node !== undefined) {
      this.#problem = this.#warned = undefined
      this.#named = node
    } else {
      // The node that was named before is not the primary any more either: the authority has replaced it.
      const problem = `${chosen.name} is not among the reachable servers`
      this.#named = this.#nobody(problem)
      this.#report(problem, problem, 'Writes are refused. Add that server to the configuration, or fix the connection to it')
    }

    this.#appoint()
  }

  #miss(cause: unknown): void {
    if (this.#isStopped) return
    const problem = describe(cause)
    const { primary } = this.status
    if (primary === undefined && this.#warned === undefined) {
      this.#named = this.#nobody(`it has not responded yet: ${problem}`)
      this.#appoint()
    }
    const effect = primary === undefined ? 'Writes are refused until it responds' : `Its last response still applies: ${primary}`
    this.#report(problem, 'silent', effect)
  }

  /** Warns, unless the last warning was of the same `kind`. The texts may differ from one failure to the next. */
  #report(problem: string, kind: string, effect: string): void {
    this.#problem = problem
    if (kind === this.#warned) return
    this.#warned = kind
    this.#context.warn(`${this.#authority.name} did not name a usable primary: ${problem}. ${effect}.`)
  }
}

/** The message of an error, with the message of its cause. An error of `fetch` alone says only "fetch failed". */
function describe(error: unknown): string {
  if (!(error instanceof Error)) return String(error)
  const cause = error.cause instanceof Error ? error.cause.message || (error.cause as NodeJS.ErrnoException).code : undefined
  return cause ? `${error.message} (${cause})` : error.message || error.name
}
