import { randomBytes } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import type { VersionRecord } from '../testing/history/record.ts'
import { despiteConflicts } from './despite-conflicts.ts'
import type { KeyValueSql, ScratchSql } from './engines/tool-engine.ts'
import { VerifyError } from './errors.ts'
import type { RawNodes } from './raw-nodes.ts'

const PREFIX = 'tidemark_verify_'
/** How long a replica may take to apply the new table. */
const REPLICATED_WITHIN_MS = 30_000
const POLL_MS = 50
const DROP_ATTEMPTS = 3

/** What the primary has in a run's table. */
export interface Contents {
  /** The value of every key. */
  readonly finals: ReadonlyMap<string, string>
  /** Which value replaced which. Empty if the answers to the writes have told that. */
  readonly versions: readonly VersionRecord[]
}

/** The schema or table that a verification run creates for itself. The test users write and read there. */
export class Scratch implements KeyValueSql {
  readonly name = PREFIX + randomBytes(8).toString('hex')
  readonly write: string
  readonly read: string
  readonly storeTable: string
  readonly #sql: ScratchSql
  readonly #nodes: RawNodes
  #created = false

  constructor(nodes: RawNodes) {
    this.#nodes = nodes
    this.#sql = nodes.engine.scratch(this.name)
    this.write = this.#sql.write
    this.read = this.#sql.read
    this.storeTable = this.#sql.storeTable
  }

  /** Throws {@link VerifyError} if logical replication would publish the table. A failed check refuses nothing. */
  async refuseIfPublished(): Promise<void> {
    const primary = await this.#nodes.primary()
    const publications = await this.#sql.publications?.((sql, values) => this.#nodes.query(primary, sql, values)).catch(() => {})
    if (publications === undefined) return

    throw new VerifyError(
      `the run's table would join ${publications}, and a subscriber that lacks the table stops replicating. ` +
        'Use another database on the same servers, or pass --allow-published if every consumer accepts unknown tables',
    )
  }

  /**
   * Creates the table, and waits until every node has it. Throws {@link VerifyError} after a time-out, or if the
   * database user may not create it.
   */
  async create(signal: AbortSignal): Promise<void> {
    const primary = await this.#nodes.primary()
    // Set before the statement runs: if its answer is lost, the table may still exist and must be dropped.
    this.#created = true
    try {
      await this.#nodes.query(primary, this.#sql.create)
    } catch (cause) {
      const why = this.#sql.whyNotCreated(cause)
      if (why === undefined) throw cause
      this.#created = false
      throw new VerifyError(why, { cause })
    }
    await this.#replicated(signal)
  }

  /** A warning for each schema or table that a killed run has left behind. */
  async leftOvers(): Promise<readonly string[]> {
    const { kind, named } = this.#sql
    const rows = await this.#nodes.query<{ name: string }>(await this.#nodes.primary(), named, [`^${PREFIX}[0-9a-f]{16}$`])
    return rows.map(({ name }) => {
      const statement = this.#nodes.engine.scratch(name).drop
      return `an earlier run was killed and left a ${kind}. If no other run is active, run on the primary: ${statement};`
    })
  }

  async everything(): Promise<Contents> {
    const rows = await this.#nodes.query<{ key: string; value: string }>(await this.#nodes.primary(), this.#sql.everything)
    const finals = new Map<string, string>()
    const versions: VersionRecord[] = []
    for (const { key, value } of rows) {
      if (!this.#sql.returnsPrev) versions.push({ type: 'version', key, value, prev: finals.get(key) ?? null })
      finals.set(key, value)
    }
    return { finals, versions }
  }

  /** Drops the schema or table on the current primary, if it was created. Throws {@link VerifyError} if that fails. */
  async drop(): Promise<void> {
    if (!this.#created) return
    const { kind, drop } = this.#sql
    for (let attempt = 1; ; attempt++) {
      try {
        await this.#nodes.query(await this.#nodes.primary(), drop)
        return
      } catch (cause) {
        if (attempt < DROP_ATTEMPTS) continue
        const reason = cause instanceof Error ? cause.message : String(cause)
        throw new VerifyError(`the ${kind} ${this.name} could not be dropped (${reason}). Run on the primary: ${drop};`, {
          cause,
        })
      }
    }
  }

  async #replicated(signal: AbortSignal): Promise<void> {
    const deadline = performance.now() + REPLICATED_WITHIN_MS
    for (const node of this.#nodes.names) {
      for (;;) {
        if ((await despiteConflicts(() => this.#nodes.query(node, this.#sql.exists))).length > 0) break
        signal.throwIfAborted()
        if (performance.now() > deadline) {
          throw new VerifyError(
            `${node} had not applied a new table after ${REPLICATED_WITHIN_MS / 1_000} s. Does it replicate from this primary, and is its replay paused?`,
          )
        }
        await sleep(POLL_MS, undefined, { signal })
      }
    }
  }
}
