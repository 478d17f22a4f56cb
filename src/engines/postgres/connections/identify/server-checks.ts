/**
 * Asks a server what no position query shows, before the core hears the answer that would put it to use: how it sorts text
 * (`settings/collations.ts`), and whether it is a pgpool-II that balances reads (`pgpool.ts`). A check in the background would
 * let a restarted replica serve wrong rows until its answer.
 */
import type pg from 'pg'
import type { Cluster } from '../../../../core/cluster/cluster.ts'
import type { Node } from '../../../../core/node/node.ts'
import type { Observation } from '../../../../core/position/timeline.ts'
import { ConfigurationError } from '../../../../core/support/errors.ts'
import { RecentMap } from '../../../../core/support/recent-map.ts'
import type { Clock } from '../../../../core/time/clock.ts'
import { isServerError } from '../../driver/driver-errors.ts'
import { byDeadline } from '../../driver/own/dialer.ts'
import { type CollationRow, CollationView, collationsQuery } from '../../server/settings/collations.ts'
import type { RunRowQuery } from '../../server/settings/settings-sample.ts'
import { BALANCING_PGPOOL, isBalancingPgpool } from './pgpool.ts'

/** A balanced address leads to several servers. */
const MAX_INCARNATIONS = 32
/** Bounded, because the probe itself may be what makes an unknown pooler close the connection. */
const MAX_PGPOOL_ATTEMPTS = 3
/** A replica with another library lists the collations in use again, after a pause that grows with that query's duration. */
const PAUSE_PER_MS = 50
const MAX_PAUSE_MS = 1_000

interface Collations {
  readonly view: CollationView
  /** When the server may be asked again. */
  readonly dueAt: number
}

export interface ServerChecksContext {
  readonly node: Node
  readonly cluster: Cluster
  readonly clock: Clock
  /** The version of the monitor's server. `undefined`: the monitor has no connection. */
  monitoredVersion(): number | undefined
  readonly queryMonitor: RunRowQuery
  onMonitor<R>(work: (client: pg.Client) => Promise<R>): Promise<R>
  replaceConnections(): void
}

export class ServerChecks {
  /** Set while the address is known to be a pgpool-II that balances reads. No statement may use it then. */
  refusal: ConfigurationError | undefined
  readonly #context: ServerChecksContext
  /** A server loads its libraries when it starts, so each incarnation is asked once, unless they differ from the primary's. */
  readonly #collations = new RecentMap<string, Collations>(MAX_INCARNATIONS)
  #pgpoolAttemptsLeft = MAX_PGPOOL_ATTEMPTS
  /** Whether a check for pgpool-II has ended, on any connection. */
  #wasAskedForPgpool = false

  constructor(context: ServerChecksContext) {
    this.#context = context
  }

  /** Call it after each poll. `undefined`: nothing is left to ask, as usual. Rejects only with {@link refusal}. */
  polled({ role, incarnation }: Observation, deadline: number): Promise<void> | undefined {
    const { node, cluster, clock, monitoredVersion, queryMonitor } = this.#context
    const version = monitoredVersion()
    const known = this.#collations.peek(incarnation)
    if (known !== undefined) this.#note(known.view)

    const lacksCollations = (known === undefined || this.#mayBeOutdated(known)) && cluster.nodes.length > 1
    const mayBePgpool = role === 'primary' && !node.balanced && this.#pgpoolAttemptsLeft > 0
    if (version === undefined || !(lacksCollations || mayBePgpool)) return this.refusal && Promise.reject(this.refusal)

    const checks = Promise.all([
      lacksCollations && this.#learn(incarnation, version, queryMonitor),
      mayBePgpool && this.#checkForPgpool(),
    ])
    return byDeadline(checks, deadline, clock)
      .catch(() => lacksCollations && this.#note(this.#collations.peek(incarnation)?.view ?? CollationView.UNKNOWN))
      .then(() => this.refusal && Promise.reject(this.refusal))
  }

  /**
   * Call it before {@link connected}, if the server takes writes. If it was down at the start, a connection of the application
   * may reach it before the monitor does. Each such connection asks until one check has ended, so none is used unchecked.
   * The monitor still asks too, because its user may see more.
   */
  async reachedPrimary(client: pg.ClientBase): Promise<void> {
    if (this.#wasAskedForPgpool || this.#context.node.balanced) return

    if (await isBalancingPgpool(client).catch(() => false)) this.#refusePgpool()
    this.#wasAskedForPgpool = true
  }

  /** Call it for each new connection of the application, which may be the first to reach a restarted server. */
  async connected(incarnation: string, version: number, query: RunRowQuery): Promise<void> {
    const { node, cluster } = this.#context
    if (this.refusal !== undefined) throw this.refusal
    if (cluster.nodes.length === 1) return

    const view = await this.#learn(incarnation, version, query)
    // The next answer from the address may come from a server that does not differ.
    const ofPrimary = cluster.primary?.views.server
    const difference = node.balanced && ofPrimary instanceof CollationView ? view.differenceFrom(ofPrimary) : undefined
    if (difference !== undefined) throw new ConfigurationError(`a server behind ${node.id} serves no reads while ${difference}`)
  }

  /** Rejects if the connection fails. */
  async #learn(incarnation: string, version: number, query: RunRowQuery): Promise<CollationView> {
    const known = this.#collations.get(incarnation)
    const current = known === undefined || this.#mayBeOutdated(known) ? await this.#query(version, query, known) : known
    this.#collations.set(incarnation, current)
    this.#note(current.view)
    return current.view
  }

  /** A server that refuses the query keeps its `known` versions, or counts as having none. */
  async #query(version: number, query: RunRowQuery, known: Collations | undefined): Promise<Collations> {
    const { clock } = this.#context
    const sentAt = clock.now()
    const text = `SELECT pg_catalog.json_agg(c)::pg_catalog.text AS json FROM (${collationsQuery(version)}) AS c`
    const row = await query<{ readonly json: string }>(text).catch(error =>
      isServerError(error) ? undefined : Promise.reject(error),
    )

    const pauseMs = Math.min(MAX_PAUSE_MS, (clock.now() - sentAt) * PAUSE_PER_MS)
    const view = row === undefined ? known?.view : new CollationView(JSON.parse(row.json) as CollationRow[])
    return { view: view ?? new CollationView([]), dueAt: clock.now() + pauseMs }
  }

  #mayBeOutdated({ view, dueAt }: Collations): boolean {
    const { cluster, clock } = this.#context
    const ofPrimary = cluster.primary?.views.server
    return ofPrimary instanceof CollationView && view.hasOtherLibraryThan(ofPrimary) && clock.now() >= dueAt
  }

  #note(view: CollationView): void {
    const { node, cluster } = this.#context
    if (node.views.server !== view) cluster.noteView(node, 'server', view)
  }

  /** A pgpool-II that balances is asked again at each poll, so that the refusal ends with its cause. */
  async #checkForPgpool(): Promise<void> {
    const attemptsLeft = this.#pgpoolAttemptsLeft
    this.#pgpoolAttemptsLeft = 0

    try {
      if (await this.#context.onMonitor(isBalancingPgpool)) this.#refusePgpool()
      else this.refusal = undefined
      this.#wasAskedForPgpool = true
    } catch (error) {
      if (!isServerError(error)) this.#pgpoolAttemptsLeft = attemptsLeft - 1
    }
    if (this.refusal !== undefined) this.#pgpoolAttemptsLeft = MAX_PGPOOL_ATTEMPTS
  }

  #refusePgpool(): void {
    const { node, replaceConnections } = this.#context
    const { found, why, advice } = BALANCING_PGPOOL
    this.refusal = new ConfigurationError(`${node.id} ${found}: ${why}. To fix this, ${advice}`)
    this.#pgpoolAttemptsLeft = MAX_PGPOOL_ATTEMPTS
    replaceConnections()
  }
}

/** Call it when every server has been polled once. Throws {@link ConfigurationError}. */
export function refuseBalancingPgpool(nodes: readonly { readonly checks: ServerChecks }[]): void {
  for (const { checks } of nodes) if (checks.refusal !== undefined) throw checks.refusal
}
