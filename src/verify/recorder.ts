import type { AskedGuarantee, OperationRecord, ReadValue, WrittenValue } from '../testing/history/record.ts'

/** The most operations of a run. They are all in memory, so the run ends early when it reaches this number. */
export const MAX_OPERATIONS = 2_000_000

/** The measurements of one path. */
export interface Measured {
  writes: number
  /** Reads that were answered. */
  reads: number
  /** Reads without a fence that missed the user's last write. Each was sent to a replica right after that write. */
  atRisk: number
  /** How often users were told that writes may be lost. */
  told: number
  /** Reads that failed. */
  refused: number
  /** Reads that the primary served. */
  fallbacks: number
  /** Reads that went to a server outside of the region where the user was. */
  elsewhere: number
  /** Reads whose outcome claims less than the guarantee that the session asked for. The path's ladder allows that. */
  degraded: number
  readonly fencedMs: number[]
  readonly rawMs: number[]
  /** The greatest possible age of the data in any read, in milliseconds. `undefined` if it was never known. */
  stalenessMs: number | undefined
  /** The message of the first error. */
  error: string | undefined
}

export interface Operation {
  readonly path: string
  readonly session: string
  readonly start: number
  /** Default: now. */
  readonly end?: number
  readonly status: OperationRecord['status']
  readonly reads?: readonly ReadValue[]
  readonly writes?: readonly WrittenValue[]
  readonly asked?: AskedGuarantee
  readonly achieved?: AskedGuarantee
  readonly mayDegrade?: boolean
  readonly reportsLoss?: boolean
  readonly fromOwnCache?: boolean
  readonly error?: string
}

/** Records the operations of all test users, for the checker. */
export class Recorder {
  readonly records: OperationRecord[] = []
  readonly #paths = new Map<string, Measured>()

  get full(): boolean {
    return this.records.length >= MAX_OPERATIONS
  }

  /** Records an operation that has just ended. */
  add(operation: Operation): void {
    this.records.push({ type: 'op', id: this.records.length, end: performance.now(), ...operation })
  }

  /** The measurements by path, in the order of first use. */
  get paths(): ReadonlyMap<string, Measured> {
    return this.#paths
  }

  of(path: string): Measured {
    const known = this.#paths.get(path)
    if (known !== undefined) return known

    const created: Measured = {
      writes: 0,
      reads: 0,
      atRisk: 0,
      told: 0,
      refused: 0,
      fallbacks: 0,
      elsewhere: 0,
      degraded: 0,
      fencedMs: [],
      rawMs: [],
      stalenessMs: undefined,
      error: undefined,
    }
    this.#paths.set(path, created)
    return created
  }

  get reads(): number {
    let sum = 0
    for (const { reads } of this.#paths.values()) sum += reads
    return sum
  }
}
