/**
 * Checks every new connection before its first use: which server answers there, and which position has it reached?
 * `connections.ts` says why this is needed.
 */
import type { ConnectDeadlines } from '../../../../core/cluster/connect-deadlines.ts'
import { lineageOf, type Observation } from '../../../../core/position/timeline.ts'
import type { Clock } from '../../../../core/time/clock.ts'
import { type Connection, destroy, processIdOf, sendAndWait, setPipelined } from '../../driver/driver.ts'
import type { InternalQuery } from '../../server/internal-queries.ts'
import { type CheckRow, identityOf, observationOf, type ServerIdentity } from '../../server/position-query.ts'
import type { StateUse } from '../../statement/index.ts'
import type { Identify } from '../identify/identifier.ts'
import { Pooler } from '../identify/pooler.ts'
import { TrackedParameters } from '../identify/tracked-parameters.ts'
import type { Tag } from './lease.ts'
import { planPooledReset } from './pooled-reset.ts'

export class ConnectionCheck {
  /** The pooler in front of the server, such as PgBouncer. `undefined` until a connection has revealed one. */
  pooler: Pooler | undefined
  readonly #tags = new WeakMap<Connection, Tag>()
  readonly #clock: Clock
  readonly #deadlines: ConnectDeadlines
  readonly #identify: Identify
  readonly #onAnswer: (seen: Observation, identity: ServerIdentity) => void

  /**
   * After each check, `onAnswer` gets the position and the identity of the server. By then, `tagOf` returns what this
   * check has found out about the connection.
   */
  constructor(
    clock: Clock,
    deadlines: ConnectDeadlines,
    identify: Identify,
    onAnswer: (seen: Observation, identity: ServerIdentity) => void,
  ) {
    this.#clock = clock
    this.#deadlines = deadlines
    this.#identify = identify
    this.#onAnswer = onAnswer
  }

  /** Returns the facts that the last check found out about a connection. `undefined`: it has not been checked yet. */
  tagOf(connection: Connection): Tag | undefined {
    return this.#tags.get(connection)
  }

  /**
   * Asks which server answers on a connection, and for its position. Rejects when there is no answer in time. The answer is not
   * used before `hold` resolves. That wait counts neither against the deadline nor as the server's latency.
   */
  async run(connection: Connection, hold?: Promise<void>): Promise<Tag> {
    const sentAt = this.#clock.now()
    const setDeadline = () => this.#deadlines.forOpening(() => destroy(connection))
    let timer = setDeadline()
    let held: { readonly row: CheckRow | undefined; readonly at: number } | undefined

    const query = async (internalQuery: InternalQuery) => {
      const row: CheckRow | undefined = [await sendAndWait(connection, internalQuery)].flat().at(-1)?.rows[0]
      if (hold === undefined || held !== undefined) return row

      held = { row, at: this.#clock.now() }
      timer.cancel()
      await hold
      timer = setDeadline()
      return row
    }

    try {
      const isNew = !this.#tags.has(connection)
      const { row, internalQueries, isPooled } = await this.#identify(processIdOf(connection), query, isNew, connection)
      const identity = { ...identityOf(row), connectedAt: this.tagOf(connection)?.openedAt ?? sentAt }
      const seen = observationOf(row, identity, sentAt, held?.row === row ? held.at : this.#clock.now())
      const writes = seen.role === 'primary' && seen.epoch !== undefined ? lineageOf(seen.system, seen.epoch) : undefined
      if (isPooled) this.pooler ??= new Pooler(this.#clock)
      const pooler = isPooled ? this.pooler : undefined
      const found = { identity, role: seen.role, writes, internalQueries, pooler, broken: false }
      const known = this.#tags.get(connection) ?? {
        parameters: isPooled ? await TrackedParameters.of(connection) : undefined,
        resetPlan: isPooled && pooler?.mode !== 'transaction' ? await planPooledReset(connection) : undefined,
        leftState: 'none' as StateUse,
        hasOldSequences: false,
        preparesCleanUp: !isPooled,
        openedAt: sentAt,
        cleanAt: sentAt,
      }
      const tag = Object.assign(known, found)
      this.#tags.set(connection, tag)
      if (pooler !== undefined) {
        pooler.noteAnswer(row, identity)
        pooler.isMoved = false
        // `driver/plan.ts` says why nothing may be pipelined through a pooler.
        setPipelined(connection, false)
      }
      this.#onAnswer(seen, identity)
      return tag
    } finally {
      timer.cancel()
    }
  }
}
