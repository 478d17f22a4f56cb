/** A simulated server's table for the mark of `modes/sessions/store/store-mark.ts`. */
import type { Position } from '../../src/core/position/position.ts'
import { MARK_MS, type Mark } from '../../src/modes/sessions/store/store-mark.ts'

export type MarkAction =
  | { readonly name: 'read' }
  | { readonly name: 'set'; readonly writer: string }
  | { readonly name: 'save-floor'; readonly version: string; readonly floor: Position }

export class MarkTable {
  readonly #now: () => number
  #row: { readonly ends: number; readonly writer: string; floor?: Position } | undefined

  constructor(now: () => number) {
    this.#now = now
  }

  /** Inserts the first row of a new table. */
  create(floor: Position): void {
    this.#row = { ends: -1, writer: '', floor }
  }

  /** The table is unlogged. */
  empty(): void {
    this.#row = undefined
  }

  /** Returns the mark as it is afterwards. */
  run(action: MarkAction): Mark | undefined {
    if (action.name === 'set') this.#row = { ends: this.#now() + MARK_MS, writer: action.writer }
    const row = this.#row
    if (row === undefined) return undefined

    const version = String(row.ends)
    if (action.name === 'save-floor' && action.version === version) row.floor = action.floor
    return { version, isOver: row.ends < this.#now(), writer: row.writer, floor: row.floor }
  }
}
