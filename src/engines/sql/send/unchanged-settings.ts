/**
 * Accepts a lone SET that changes nothing, such as `SET TIME ZONE 'UTC'` at the start of a program: the reset then loses nothing.
 *
 * Only the server knows what a value means, and what the connection's hooks have set. So the text is tried on one of the
 * application's connections, between two looks at the settings. That checkout belongs to no caller, so its state is always reset.
 */
import { isDeepStrictEqual } from 'node:util'
import { READ_POOL } from '../../../core/fairness/pool-shares.ts'
import { listenerCall } from '../connections/repeated-set-up.ts'
import { isSqlError } from '../connections/statement-watch.ts'
import type { StatementOptions } from '../options/query-options.ts'

/** How an engine looks at its settings. */
export interface SettingsProbe {
  /** Their rows show all that this text can change. */
  queriesFor(text: string): readonly string[]
  /** Begins a transaction that undoes the text. Behind a pooler, the value would otherwise reach other clients. */
  readonly begin?: string
}

const ONLY_SETS = /^(?:\s*set\s[^;]*(?:;|$))+\s*$/i
/** A call, a placeholder or a user variable, and what no look at the session's settings would show. */
const DOES_MORE =
  /[(?]|(?<!@)@(?!@)|@@(?:tx|transaction)_|\b(?:global|persist\w*|seed|resource|insert_id|rand_seed\d)\b|\bset\s+transaction\b/i

/** Says which of the application's pools has sent the text. */
type OfPool = Pick<StatementOptions, 'side' | 'share'>

/** The parts of `SqlStatements` that a trial needs. */
interface Sender {
  readonly settingsProbe: SettingsProbe
  checkOut(options: OfPool & { readonly scope: () => 'primary'; readonly hasNoCaller: boolean }): {
    run(input: unknown, values: unknown, options: StatementOptions): Promise<unknown>
    releaseClient(): void
  }
  rowsOf(result: unknown): readonly object[]
}

export class UnchangedSettings {
  readonly #statements: Sender
  /** A verdict lasts only for its statement, because a hook that is added later may set another value. */
  readonly #sending: string[] = []

  constructor(statements: Sender) {
    this.#statements = statements
  }

  /** Whether the text is being sent, and has just been found to change nothing. */
  has(text: string): boolean {
    return this.#sending.includes(text)
  }

  /**
   * Calls `send` if the text changes nothing. Otherwise rejects with the `refusal`, or with the text's own error. A listener gets no
   * trial, because the reset after it would call that listener again.
   */
  async send<R>(text: string, options: StatementOptions, send: () => Promise<R>, refusal: () => Error): Promise<R> {
    const canTry = listenerCall() === undefined && ONLY_SETS.test(text) && !DOES_MORE.test(text)
    if (!canTry || !(await this.#changesNothing(text, options))) throw refusal()

    this.#sending.push(text)
    try {
      return await send()
    } finally {
      this.#sending.splice(this.#sending.indexOf(text), 1)
    }
  }

  /** The read pool has hooks and options of its own. Replicas serve it only with the settings of its connections to the primary. */
  async #changesNothing(text: string, { side, signal }: StatementOptions): Promise<boolean> {
    const statements = this.#statements
    const { begin, queriesFor } = statements.settingsProbe
    const pool: OfPool = side === 'replica' ? { side, share: READ_POOL } : {}
    const client = statements.checkOut({ ...pool, scope: () => 'primary', hasNoCaller: true })
    const run = (sql: string) => client.run(sql, undefined, { signal })

    // The user, or the role that the text has set, may lack a privilege.
    const look = () =>
      Array.fromAsync(queriesFor(text), sql => run(sql).then(result => statements.rowsOf(result))).catch(error =>
        isSqlError(error) ? undefined : Promise.reject(error),
      )

    try {
      if (begin !== undefined) await run(begin)
      const before = await look()
      if (before === undefined) return false

      await run(text)
      return isDeepStrictEqual(await look(), before)
    } finally {
      if (begin !== undefined && !signal?.aborted) await run('ROLLBACK').catch(() => {})
      client.releaseClient()
    }
  }
}
