/**
 * A single statement, from where it enters until it has been answered.
 *
 * It is built once. The core takes this very object as the options of a read, and reports to it what has become of the statement.
 */

import type { Outcome } from '../../../core/events/outcome.ts'
import type { PrimaryReason } from '../../../core/events/primary-reason.ts'
import type { NodeLease } from '../../../core/execution/execution-context.ts'
import type { ScopeId } from '../../../core/position/scope-id.ts'
import { ReadCost } from '../../../core/routing/read-cost.ts'
import type { Mode } from '../../../core/seam/mode.ts'
import type { PrimaryReadOptions, WriteHandler } from '../../../core/seam/write-options.ts'
import type { Executor } from '../../../database/executor.ts'
import type { OwnValue } from '../../../modes/caches/own-values.ts'
import type { ReadOptions, WriteOptions } from '../../../modes/options.ts'
import type { Scope } from '../../../modes/scope.ts'
import { forOneStatement, shareOfStatement } from '../options/pool-options.ts'
import type { StatementOptions } from '../options/query-options.ts'
import type { Classifier } from '../statement/classified.ts'
import { consequencesOf, SINGLE } from '../statement/consequences.ts'
import type { Input, SqlTypes, Values } from '../statement/sql-types.ts'
import type { Opening } from './opening.ts'
import type { PrimaryNeeded } from './primary-needed.ts'
import { primaryReasonOf } from './primary-reason-of.ts'
import type { StatementReports } from './statement-reports.ts'

/** What the caller has sent, with its classification. */
export interface GivenStatement<T extends SqlTypes> {
  readonly scope: Scope
  readonly input: Input<T>
  readonly values: Values<T>
  readonly text: string | undefined
  readonly classified: T['classified']
  readonly options: StatementOptions
  /** The caller's own connection to the primary, if it has one. */
  readonly held: NodeLease<T['lease']> | undefined
}

/** The members of `SqlStatements` that a statement uses. They are documented there. */
interface StatementHost<T extends SqlTypes> {
  readonly executor: Pick<Executor, 'cluster' | 'modeOf'>
  readonly opening: Opening
  readonly classifier: Classifier<T['classified']>
  readonly reports: StatementReports
  scopesOf(classified: T['classified'], options: StatementOptions): readonly ScopeId[] | undefined
  ownRows(key: string): OwnValue<T['result']>
  hasTimeValue(input: Input<T>, values: Values<T>): boolean
}

export type WriteOptionsOf<T extends SqlTypes> = WriteOptions<T['result'], T['lease']>

export class PendingStatement<T extends SqlTypes> implements GivenStatement<T>, ReadOptions<T['result']>, WriteHandler {
  readonly scope: Scope
  readonly mode: Mode
  readonly input: Input<T>
  readonly values: Values<T>
  readonly text: string | undefined
  readonly classified: T['classified']
  readonly options: StatementOptions
  readonly held: NodeLease<T['lease']> | undefined
  /** Whether a ladder chooses its server. Any other statement goes straight to the primary. */
  readonly isRouted: boolean
  /** For the engine: when the statement was sent for the first time. */
  firstSentAt: number | undefined
  /** Whether a session's write appears in `db.frequentWrites()`. */
  listsWrite = true

  // `ReadOptions` explains these.
  readonly guarantee: StatementOptions['guarantee']
  readonly ladder: StatementOptions['ladder']
  readonly side: StatementOptions['side']
  readonly bookmark: StatementOptions['bookmark']
  readonly lagCheckOf: StatementOptions['lagCheckOf']
  readonly on: StatementOptions['on']
  readonly share: StatementOptions['share']
  readonly signal: AbortSignal | undefined
  readonly scopes: readonly ScopeId[] | undefined
  readonly own: OwnValue<T['result']> | undefined
  readonly isStream: boolean
  readonly cost: ReadCost | undefined
  readonly usesClock: boolean

  readonly #statements: StatementHost<T>

  constructor(
    statements: StatementHost<T>,
    scope: Scope,
    input: Input<T>,
    values: Values<T>,
    text: string | undefined,
    classified: T['classified'],
    options: StatementOptions,
    held: NodeLease<T['lease']> | undefined,
  ) {
    this.#statements = statements
    this.scope = scope
    this.mode = statements.executor.modeOf(scope)
    this.input = input
    this.values = values
    this.text = text
    this.classified = classified
    this.options = options
    this.held = held

    const needsPrimary = held !== undefined || scope === 'primary' || options.side === 'primary'
    this.isRouted = classified.standby && !needsPrimary && !statements.opening.isPending

    this.guarantee = options.guarantee
    this.ladder = options.ladder
    this.side = options.side
    this.bookmark = options.bookmark
    this.lagCheckOf = options.lagCheckOf
    this.on = options.on ?? classified.statement.hint
    this.share = typeof options.share === 'object' ? forOneStatement(options.share) : undefined
    this.signal = options.signal ?? options.waitSignal
    this.scopes = statements.scopesOf(classified, options)
    this.own = options.cache === undefined ? undefined : statements.ownRows(options.cache)
    this.isStream = isStream(input)
    // A stream's time depends on its reader.
    this.cost = this.isRouted && !this.isStream ? ReadCost.of(classified.statement) : undefined
    this.usesClock = this.isRouted && (classified.usesClock || statements.hasTimeValue(input, values))
  }

  /** The same statement for another way to a server. */
  with(changes: Partial<GivenStatement<T>>): PendingStatement<T> {
    const { scope, input, values, text, classified, options, held } = { ...this, ...changes }
    const changed = new PendingStatement(this.#statements, scope, input, values, text, classified, options, held)
    changed.firstSentAt = this.firstSentAt
    return changed
  }

  /** What the core needs to run it on the primary. `fallback`: why a replica has refused it. `reason`: for a read's outcome. */
  writeOptions(fallback?: PrimaryNeeded['reason'], reason?: PrimaryReason): WriteOptionsOf<T> {
    const { classified, options } = this
    return {
      on: this.held,
      share: shareOfStatement(classified, options),
      signal: this.signal,
      writePolicy: options.writePolicy,
      bookmark: this.bookmark,
      isStream: this.isStream,
      // The caller declared this statement a read, but a replica refused it. So we do not know which tables it writes.
      scopes: fallback === 'needs-primary' ? undefined : this.scopes,
      consequences: consequencesOf(classified, fallback === undefined ? SINGLE : { path: 'single', fallback }),
      read: classified.statement.kind === 'read' ? this.#primaryRead(fallback, reason) : undefined,
      handler: this,
      own: this.own,
    }
  }

  /** Classifies the text again, because the log may have revealed a migration since. */
  tables(): readonly string[] | undefined {
    return this.#statements.classifier.classify(this.text).scopes
  }

  onServed(outcome: Outcome, durationMs: number): void {
    this.#statements.reports.noteServed(this.scope, this.text, outcome, durationMs)
    this.options.logEntry?.noteOutcome(outcome)
  }

  onRecorded(): void {
    if (!this.listsWrite || typeof this.scope !== 'object') return
    this.#statements.reports.frequentWrites.addSingle(this.scope, this.classified, this.text)
  }

  onHeld(): void {
    this.options.logEntry?.noteHeld()
  }

  #primaryRead(fallback: PrimaryNeeded['reason'] | undefined, reason: PrimaryReason | undefined): PrimaryReadOptions {
    return {
      guarantee: this.guarantee,
      fallback,
      reason: reason ?? primaryReasonOf(this, this.#statements.executor.cluster, this.held !== undefined),
      side: this.side,
      showsReplicatedRows: this.classified.showsReplicatedRows,
    }
  }
}

/** Whether the application gets the rows of this input as they come, as with mysql2's events. */
export function isStream(input: unknown): boolean {
  return (input as { readonly isStream?: unknown } | undefined)?.isStream === true
}
