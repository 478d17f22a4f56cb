/**
 * Knows the tables that a replica may lack rows of, although it has every GTID. Their reads stay on the primary.
 *
 * - A filter of a replica, or of the primary's binary log, drops their changes.
 * - This process has written them with `sql_log_bin` off.
 * - They are MEMORY tables, which a restart of a replica empties.
 * - A foreign key passes the changes of such a table on to them.
 *
 * A view counts as soon as any table does, since its definition may be hidden. A name never leaves the list: when a
 * filter is removed, the rows that it has dropped stay away.
 */

import { inBackground } from '../../../core/context/in-background.ts'
import type { OperatorLog } from '../../../core/events/operator-log.ts'
import type { Node } from '../../../core/node/node.ts'
import { describeError } from '../../../core/support/describe-error.ts'
import type { Clock } from '../../../core/time/clock.ts'
import { settleWithin } from '../../../core/time/settle-within.ts'
import { stopwatch } from '../../../core/time/stopwatch.ts'
import { type Cascade, queryCascades } from '../server/cascades.ts'
import { describeFilter, type Filter, mayDrop, privilegesForFilters } from '../server/filters.ts'
import { isOn, type Row, tablesQuery } from '../server/internal-queries.ts'
import type { Statement } from '../statement/statement.ts'
import { type CodeWatchContext, MAX_PAUSE_FACTOR } from './catalog/code-watch.ts'
import type { MysqlNode } from './mysql-node.ts'

/** How long a list lasts. A new MEMORY table lacks nothing before a restart, so that list may be older. */
const FILTERED_MS = 1_000
const UNFILTERED_MS = 10_000
/** A list that is slow to read lasts longer. */
const LASTS_PER_MS = 20
/**
 * How long reads wait for a list that they need, counted from its internal query. Then the primary serves. The first list needs
 * a connection.
 */
const AWAITED_MS = 250
const FIRST_AWAITED_MS = 1_000
/** With more words of unlogged writes, every table counts. */
const MAX_WORDS = 10_000

type Context = Pick<CodeWatchContext, 'onPrimary'> & {
  readonly clock: Clock
  readonly log: OperatorLog
  /** Receives the names of all views, since the first read waits only for this list. */
  readonly views: Set<string>
}

export class UnreplicatedTables {
  /** What would show the filters that a node has hidden. */
  missingPrivileges: string | undefined
  readonly #context: Context
  readonly #filters = new Map<string, Filter>()
  readonly #unlogged = new Set<string>()
  readonly #names = new Set<string>()
  /** The nodes and roles for which some user was shown the filters. */
  readonly #shown = new Set<string>()
  readonly #hiding = new WeakSet<Node>()
  #isAllUnlogged = false
  /** Counts new filters and unlogged writes. Until a list includes the newest, no replica serves. */
  #reasons = 0
  #listedReasons = 0
  #hasListed = false
  #dueAt = Number.NEGATIVE_INFINITY
  #changedAt = Number.NEGATIVE_INFINITY
  #reading: Promise<void> | undefined
  #isAwaited = false
  #failures = 0

  constructor(context: Context) {
    this.#context = context
  }

  /** Whether a replica may lack rows of any table. */
  get exist(): boolean {
    return this.#names.size > 0 || this.#isAnyTable
  }

  get #isAnyTable(): boolean {
    const isLate = this.#reasons > 0 && this.#reading !== undefined && !this.#isAwaited
    return this.#isAllUnlogged || this.#listedReasons < this.#reasons || isLate
  }

  get hasListed(): boolean {
    return this.#hasListed
  }

  get isDue(): boolean {
    return this.#context.clock.now() >= this.#dueAt
  }

  /** Whether the statement may read such a table. */
  areReadBy({ words }: Statement): boolean {
    if (!this.exist) return false
    return this.#isAnyTable || (words?.some(word => this.#names.has(word)) ?? true)
  }

  /** Whether the node has shown its filters to none of our users, so that replicas may lack any table. */
  readonly hidesFilters = (node: Node): boolean => this.#hiding.has(node)

  /** Reads the list. Returns a promise if a read should wait for it. It never rejects. */
  refresh(): Promise<void> | undefined {
    if (this.#reading === undefined) inBackground(() => this.#begin())
    return this.#isAwaited && (!this.#hasListed || this.#reasons > 0) ? this.#reading : undefined
  }

  /** This process has changed the schema. */
  invalidate(): void {
    this.#changedAt = this.#context.clock.now()
    this.#dueAt = Number.NEGATIVE_INFINITY
  }

  /** To be called after each answer of a node. */
  noteFilters({ node, server, filters: { filters, logFilters } }: MysqlNode): void {
    if (server === undefined || !node.usable || node.health.refusal !== undefined) return
    const own = node.role === 'primary' ? logFilters : filters
    if (own !== undefined) this.#shown.add(`${node.role} ${node.id}`)
    if (this.#shown.has(`${node.role} ${node.id}`)) this.#hiding.delete(node)
    else {
      this.#hiding.add(node)
      this.missingPrivileges = privilegesForFilters(server)
      this.#context.log.once('hidden-filters', hiddenFilters(server))
    }

    for (const filter of own ?? []) {
      const name = `${node.id} has ${describeFilter(filter)}`
      if (this.#filters.has(name)) continue
      this.#filters.set(name, filter)
      this.#addReason()
    }
  }

  /** The statement may have written, and no replica will get that. */
  noteUnlogged({ words }: Statement): void {
    this.#context.log.once('unlogged-write', UNLOGGED)
    this.#isAllUnlogged ||= words === undefined || this.#unlogged.size > MAX_WORDS
    if (this.#isAllUnlogged) {
      this.#context.log.once('all-unlogged', ALL_UNLOGGED)
      return
    }
    const known = this.#unlogged.size
    for (const word of words!) if (!/^\d+$/.test(word)) this.#unlogged.add(word)
    if (this.#unlogged.size > known) this.#addReason()
  }

  #addReason(): void {
    this.#reasons++
    this.invalidate()
  }

  #begin(): void {
    this.#isAwaited = true
    const done = this.#read().then(() => {
      this.#reading = undefined
    })
    this.#reading = settleWithin(this.#context.clock, this.#hasListed ? AWAITED_MS : FIRST_AWAITED_MS, () => done).then(
      settled => {
        if ('cause' in settled) this.#isAwaited = false
      },
    )
  }

  async #read(): Promise<void> {
    const { clock, onPrimary } = this.#context
    const tookMs = stopwatch(clock)
    try {
      await onPrimary(async (query, { db }) => {
        const [queriedAt, reasons] = [clock.now(), this.#reasons]
        const tables = await query(tablesQuery(reasons > 0))
        this.#add(tables, reasons > 0 ? await queryCascades(query) : [], db ?? '')
        this.#listedReasons = reasons
        this.#hasListed = true
        this.#failures = 0
        if (queriedAt <= this.#changedAt) return
        const listMs = Math.min(tookMs(), clock.now() - queriedAt)
        this.#dueAt = clock.now() + Math.max(reasons > 0 ? FILTERED_MS : UNFILTERED_MS, listMs * LASTS_PER_MS)
      })
    } catch (error) {
      this.#dueAt = clock.now() + Math.max(FILTERED_MS, tookMs() * Math.min(this.#failures++, MAX_PAUSE_FACTOR))
      if (this.#listedReasons < this.#reasons) this.#context.log.once('no-table-list', `${NO_LIST}: ${describeError(error)}`)
    } finally {
      tookMs()
    }
  }

  #add(tables: readonly Row[], cascades: readonly Cascade[], database: string): void {
    const filterOf = (schema: string, table?: string) =>
      [...this.#filters].find(([, filter]) => mayDrop(filter, database, schema, table))?.[0]
    const lacking = new Map<string, string[]>()
    for (const { db, name, in_memory } of tables.filter(({ is_view }) => !isOn(is_view))) {
      const reason = isOn(in_memory) ? IN_MEMORY : filterOf(db!, name!)
      if (reason !== undefined || this.#unlogged.has(name!.toLowerCase())) this.#names.add(name!.toLowerCase())
      if (reason !== undefined) lacking.set(reason, [...(lacking.get(reason) ?? []).slice(0, 5), `${db}.${name}`])
    }

    const children = this.#addChildren(cascades, ({ parentSchema, parent }) => filterOf(parentSchema, parent) !== undefined)
    if (children.length > 0) lacking.set(BY_CASCADE, children)

    const hasTables = this.#names.size > 0
    for (const { db, name } of tables.filter(({ is_view }) => isOn(is_view))) {
      this.#context.views.add(name!.toLowerCase())
      // The view may read a table that the user does not see.
      if (hasTables || filterOf(db!) !== undefined) this.#names.add(name!.toLowerCase())
    }

    for (const [reason, names] of lacking) {
      const shown = names.length > 5 ? `${names.slice(0, 5).join(', ')} and others` : names.join(', ')
      this.#context.log.once(
        { kind: 'unreplicated-tables', subject: reason },
        `the primary serves all reads of ${shown}, all views and all read-only transactions, because ${reason}`,
      )
    }
  }

  /** Adds the tables that cascades reach from a listed table, or from a filtered one that the user does not see. Returns them. */
  #addChildren(cascades: readonly Cascade[], hasFilteredParent: (cascade: Cascade) => boolean): string[] {
    const childrenOf = Map.groupBy(cascades, ({ parent }) => parent.toLowerCase())
    const tables = new Set([...this.#names, ...cascades.filter(hasFilteredParent).map(({ child }) => child)])
    // The loop also visits the tables that it adds.
    for (const table of tables) for (const { child } of childrenOf.get(table) ?? []) tables.add(child)

    const added = [...tables.difference(this.#names)]
    for (const name of added) this.#names.add(name)
    return added
  }
}

const IN_MEMORY = 'a restart of a replica empties MEMORY tables'
const BY_CASCADE = 'a foreign key changes them along with a table whose changes a replica lacks'
const NO_LIST = 'the primary serves all reads, because it does not list the tables that replicas may lack'
const ALL_UNLOGGED =
  'the primary serves all reads of this process, because it cannot tell which tables were written with sql_log_bin off'
const UNLOGGED =
  'a statement has written with sql_log_bin off, so no replica gets its changes. This process reads the tables that it names from the primary. Other processes, and this one after a restart, miss those rows on replicas'

const hiddenFilters = (server: Row) =>
  `the servers hide their replication filters from this user. With the default guarantee, the primary therefore serves the reads. Otherwise reads of filtered tables miss writes. Grant ${privilegesForFilters(server)}`
