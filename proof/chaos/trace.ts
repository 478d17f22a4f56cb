/** Collects everything that happened in a run, for the checker. */
import type { FinalRecord, HistoryRecord, OperationRecord, VersionRecord } from '../../src/testing/history/record.ts'

/** Facts about an operation that its record does not have. */
export interface Circumstances {
  readonly user?: string | undefined
  /** Whether the user's other devices know of the write. */
  readonly everywhere?: boolean
  /** Whether a replica served a read that had a guarantee. */
  readonly onReplica?: boolean
  /** How long the device waited, with or without an answer. Absent if the device cancelled the request. */
  readonly waitedMs?: number | undefined
}

interface Noted {
  readonly operation: OperationRecord
  readonly circumstances: Circumstances
}

export class Trace {
  readonly #noted: Noted[] = []
  readonly #versions = new Map<string, VersionRecord>()
  #finals: readonly FinalRecord[] = []

  get operations(): number {
    return this.#noted.length
  }

  get replicaReads(): number {
    return this.#noted.filter(({ circumstances }) => circumstances.onReplica).length
  }

  /** How many of those had commit wait. */
  get replicaReadsWithCommitWait(): number {
    return this.#noted.filter(({ operation, circumstances }) => circumstances.onReplica && operation.asked === 'commit-wait')
      .length
  }

  /** Whether a write that began at this time or later has been acknowledged. */
  hasWriteSince(time: number): boolean {
    return this.#noted.some(
      ({ operation: { start, status, writes } }) => start >= time && status === 'ok' && writes !== undefined,
    )
  }

  /** How the writes that began at this time or later have ended, and how many in each way. The most frequent way comes first. */
  writesSince(time: number): [outcome: string, count: number][] {
    const counts = new Map<string, number>()
    for (const { operation } of this.#noted) {
      if (operation.start < time || operation.writes === undefined) continue
      const outcome = operation.status === 'ok' ? 'acknowledged' : (operation.error ?? 'no answer')
      counts.set(outcome, (counts.get(outcome) ?? 0) + 1)
    }
    return [...counts].sort((a, b) => b[1] - a[1])
  }

  /** The longest wait of any request. */
  get worstStallMs(): number {
    return this.#noted.reduce((worst, { circumstances: { waitedMs = 0 } }) => Math.max(worst, waitedMs), 0)
  }

  add(operation: Omit<OperationRecord, 'id'>, circumstances: Circumstances): void {
    this.#noted.push({ operation: { id: this.#noted.length + 1, ...operation }, circumstances })
  }

  witnessed(versions: readonly VersionRecord[]): void {
    for (const version of versions) this.#versions.set(version.value, version)
  }

  ended(finals: readonly FinalRecord[]): void {
    this.#finals = finals
  }

  /**
   * The history with each device as a session. A device keeps its own tokens, so all promises to a session hold for it. That
   * includes reports of lost writes: the device sends the token again until an answer with the report has arrived.
   */
  byDevice(): HistoryRecord[] {
    return [...this.#noted.map(({ operation }) => operation), ...this.#versions.values(), ...this.#finals]
  }

  /**
   * The history with each user as a session, on both devices, connected by the token store. Only writes that are in the store and
   * are not lost count here.
   *
   * Only the device that wrote gets the report of a loss, because of its token. The store need not know: PostgreSQL's store is
   * empty after a promotion. That is safe for writes that still exist, and tells nothing about lost ones. So lost writes create
   * no obligation here, and reports excuse nothing. Writes of other users are included, as values to read.
   */
  byUser(): HistoryRecord[] {
    const lost = new Set(this.#lost().map(({ id }) => id))
    const operations = this.#noted.flatMap(({ operation, circumstances: { user, everywhere } }): OperationRecord[] => {
      const { end, achieved: _, reportsLoss: __, deadlineMs: ___, ...rest } = operation
      if (operation.writes !== undefined) {
        const obliges = user !== undefined && everywhere === true && !lost.has(operation.id)
        return [{ ...rest, session: user ?? operation.session, ...(obliges ? { end: end! } : { status: 'unknown' }) }]
      }
      if (user === undefined || end === undefined || operation.asked === 'eventual') return []
      return [{ ...rest, session: user, end }]
    })
    return [...operations, ...this.#versions.values(), ...this.#finals]
  }

  #lost(): OperationRecord[] {
    const present = this.#present()
    const isLost = ({ status, writes = [] }: OperationRecord) =>
      status === 'ok' && writes.some(([, value]) => !present.has(value))
    return this.#noted.map(({ operation }) => operation).filter(isLost)
  }

  /** The final values, and all values that they have replaced. */
  #present(): Set<string> {
    const present = new Set<string>()
    for (const { value } of this.#finals) {
      for (let each = value; each !== null && !present.has(each); each = this.#versions.get(each)?.prev ?? null) present.add(each)
    }
    return present
  }
}
