/** What the benchmark and its program tell each other. */

export const ROW_NAMES = ['defaultRead', 'read', 'idleRead', 'clientRead', 'write', 'transaction', 'request', 'poll'] as const
export type RowName = (typeof ROW_NAMES)[number]

export interface Arguments {
  readonly primary: string
  readonly replica: string
  readonly rows: readonly RowName[]
  /** Whether to run the operations without Tidemark. */
  readonly isPlain: boolean
}

export interface FunctionCalls {
  readonly file: string
  readonly name: string
  readonly calls: number
}

/** Each number is the mean of one operation. */
export interface Counts {
  readonly functions: readonly FunctionCalls[]
  /** What the whole process has allocated on V8's heap. */
  readonly bytes: number
}

export type CountsByRow = Partial<Record<RowName, Counts>>
