/**
 * Checks one of Tidemark's own connections in a single round trip. The first request after an idle time waits for that check.
 *
 * A check has about four queries, and mysql2 cannot pipeline them. Their texts depend on the server and on the user's rights,
 * but rarely change. So the texts that earlier checks have used are sent as one list of statements, in their first order.
 * The check then runs as usual, and takes its answers from that list. Only texts are remembered, never answers.
 */
import { isServerError } from '../../driver/driver-errors.ts'
import type { Row, RunQuery } from '../../server/internal-queries.ts'

export class CheckBatch {
  /** Set when the process first rests. Before that, no request waits for these connections. */
  isOn = false
  readonly #texts = new Set<string>()

  /** Resolves to a replacement of `query` for one check. The connection must allow multiple statements. */
  async prefetch(query: RunQuery): Promise<RunQuery> {
    const answers = await this.#queryAll(query)
    return async sql => {
      const rows = answers.get(sql) ?? (await query(sql))
      answers.delete(sql)
      this.#texts.add(sql)
      return rows
    }
  }

  async #queryAll(query: RunQuery): Promise<Map<string, readonly Row[] | undefined>> {
    const texts = [...this.#texts]
    if (!this.isOn || texts.length < 2) return new Map()

    try {
      const results: readonly unknown[] = await query(texts.join(';\n'))
      // A proxy may answer only the first statement.
      const isWhole = results.length === texts.length && results.every(Array.isArray)
      return new Map(isWhole ? texts.map((text, index) => [text, results[index]]) : [])
    } catch (error) {
      if (!isServerError(error)) throw error
      // The server or the user's rights have changed.
      this.#texts.clear()
      return new Map()
    }
  }
}
