/**
 * Keeps a view from writing through the read pool while its connection is writable for a temporary table (`temporary-tables.ts`).
 *
 * A view's definition may be hidden from the user, and may lead through other views and functions. So the server decides: Tidemark
 * opens the view in a read-only transaction on a connection of its own. The server refuses that before it reads a row if any
 * function behind the view could write, exactly as a read-only replica does.
 */
import { ConfigurationError } from '../../../../core/support/errors.ts'
import { isReadOnlyError } from '../../driver/driver-errors.ts'
import type { Request } from '../../driver/request.ts'
import type { Wire } from '../../driver/wire.ts'
import { openViewQuery, ROLLBACK, type RunQuery } from '../../server/internal-queries.ts'
import { analyse } from '../../statement/analyse.ts'
import type { Statement } from '../../statement/statement.ts'
import type { CodeWatch, CodeWatchContext, View } from './code-watch.ts'

/** Without a SELECT in it, a statement that begins with one of these reads no view. */
const READS_NO_ROWS = new Set(['show', 'describe', 'desc', 'explain', 'drop', 'commit', 'rollback', 'savepoint', 'release'])

export class WritingViews {
  readonly #code: CodeWatch
  readonly #onPrimary: CodeWatchContext['onPrimary']

  constructor(code: CodeWatch, onPrimary: CodeWatchContext['onPrimary']) {
    this.#code = code
    this.#onPrimary = onPrimary
  }

  /**
   * Rejects if the statement names a view that writes. A view counts as harmless if the server gives no verdict, as while a migration
   * has locked it, because a replica would then serve the read.
   */
  async refuseIn(statement: Statement, request: Request, wire: Wire): Promise<void> {
    const views = await this.#namedBy(wordsOf(statement, request, wire), wire)
    if (views.length === 0) return

    const writing = await this.#onPrimary(query => findWriting(views, query))?.catch(() => undefined)
    if (writing === undefined) return

    throw new ConfigurationError(
      `the read pool is read-only, and this statement names the view ${writing.name}, which calls a function that writes. Use the write pool`,
    )
  }

  async #namedBy(words: readonly string[], wire: Wire): Promise<readonly View[]> {
    if (READS_NO_ROWS.has(words[0] ?? '') && !words.includes('select')) return []

    const views = await this.#code.viewsCalled(words)
    if (views.length === 0) return views

    const [current] = await wire.query('SELECT DATABASE() AS db LIMIT 1')
    return views.filter(({ db }) => db === current?.db || words.includes(db.toLowerCase()))
  }
}

/** Includes the names that the driver puts in place of `??`. */
function wordsOf({ words }: Statement, { call }: Request, { connection }: Wire): readonly string[] {
  return words ?? analyse(call?.textOn(connection) ?? '', new Set()).words ?? []
}

async function findWriting(views: readonly View[], query: RunQuery): Promise<View | undefined> {
  for (const view of views) {
    await query('START TRANSACTION READ ONLY')
    const writes = await query(openViewQuery(view.db, view.name)).then(() => false, isReadOnlyError)
    await query(ROLLBACK)
    if (writes) return view
  }
  return undefined
}
