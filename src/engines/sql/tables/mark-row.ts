/** The row of `modes/sessions/store/store-mark.ts` in an SQL table, as far as it is the same in all dialects. */
import { hostname } from 'node:os'
import type { OperatorLog } from '../../../core/events/operator-log.ts'
import { Position } from '../../../core/position/position.ts'
import { describeError } from '../../../core/support/describe-error.ts'
import { ConfigurationError } from '../../../core/support/errors.ts'
import type { Clock } from '../../../core/time/clock.ts'
import { type Mark, type MarkRow, UNAVAILABLE, type Unavailable } from '../../../modes/sessions/store/store-mark.ts'
import type { PrimaryQuery } from './table-token-store.ts'

/** Each refused statement is a line in the server's log, so it is retried only after this time. */
const RETRY_REFUSED_MS = 30_000

/** The floor of a new table, in which no write has been marked. */
export const NO_FLOOR = '[]'

/** An engine's statements. They create the table if it is missing, and reject with `ConfigurationError` without a privilege. */
export interface MarkTable {
  readonly name: string
  /** Tells the operator how to create the table and grant its privileges. */
  readonly advice: string
  /** Needs all privileges of `set`, and changes nothing. */
  checkPrivileges(): Promise<unknown>
  set(writer: string): Promise<unknown>
  /** Resolves to at most one row, with the columns `version`, `is_over` (0 or 1), `writer` and `floor_position`. */
  read(): ReturnType<PrimaryQuery>
  /** Makes the row of {@link advice} visible to `read`, if the engine needs that. */
  readonly claim?: () => Promise<unknown>
  saveFloor(version: string, floor: string): Promise<unknown>
}

export function markRow(table: MarkTable, clock: Clock, log: OperatorLog): MarkRow {
  // A process that may only read the table still obeys the marks of the others.
  const refusedAt = { read: Number.NEGATIVE_INFINITY, write: Number.NEGATIVE_INFINITY }

  async function ifAllowed<T>(access: 'read' | 'write', statement: () => Promise<T>): Promise<T | Unavailable> {
    if (clock.now() - refusedAt[access] < RETRY_REFUSED_MS) return UNAVAILABLE
    try {
      return await statement()
    } catch (error) {
      if (!(error instanceof ConfigurationError)) throw error
      refusedAt[access] = clock.now()
      log.once('mark-refused', describeRefusal(table, error.cause ?? error))
      return UNAVAILABLE
    }
  }

  const read = () => ifAllowed('read', async () => (await table.read()).rows.map(markOf)[0])

  async function readOrClaim(): ReturnType<MarkRow['read']> {
    const found = await read()
    if (found !== undefined || table.claim === undefined) return found

    // If this process may only read, the row stays missing, which is safe. `UNAVAILABLE` would make it ignore a lost mark.
    const answer = await ifAllowed('write', table.claim)
    return answer === UNAVAILABLE ? undefined : await read()
  }

  return {
    processName: `process ${process.pid} on ${hostname()}`,
    prepare: () => ifAllowed('write', () => table.checkPrivileges()),
    set: writer => ifAllowed('write', () => table.set(writer).then(() => undefined)),
    read: readOrClaim,
    saveFloor: (version, floor) => ifAllowed('write', () => table.saveFloor(version, formatFloor(floor))),
  }
}

function describeRefusal({ name, advice }: MarkTable, cause: unknown): string {
  return `users can miss their writes while the token store fails, because this process cannot use the table ${name} (${describeError(cause)}). ${advice}`
}

function markOf(row: Record<string, unknown>): Mark {
  return {
    version: String(row.version),
    isOver: Number(row.is_over) === 1,
    writer: String(row.writer),
    floor: row.floor_position === null ? undefined : parseFloor(String(row.floor_position)),
  }
}

function formatFloor({ entries }: Position): string {
  return JSON.stringify(entries.map(({ lineage, offset }) => [lineage, String(offset)]))
}

function parseFloor(text: string): Position {
  const entries: readonly (readonly [string, string])[] = JSON.parse(text)
  return Position.of(entries.map(([timeline, offset]) => ({ lineage: timeline, offset: BigInt(offset) })))
}
