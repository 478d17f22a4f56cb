/** What Tidemark has read of PostgreSQL's catalog, and when that was last found to be true. */
import type { Node } from '../../../../core/node/node.ts'
import type { Observation } from '../../../../core/position/timeline.ts'
import { Catalog } from '../catalog/catalog.ts'
import type { RunCatalogQuery } from '../catalog/catalog-query.ts'
import type { NameList } from '../catalog/name-list.ts'
import { type FingerprintRow, fingerprintSelect, SNAPSHOT_QUERY } from './fingerprint-query.ts'
import { lookUp } from './look-up.ts'

/** A query in two parts, so that the second can be prepared. */
export interface CatalogQuery {
  /** Statements that make local settings, each with its semicolon. */
  readonly settings: string
  readonly select: string
}

/** The query for the fingerprint of the known names, and its expected result. */
export interface Fingerprint {
  readonly select: string
  readonly sum: bigint
  readonly objects: number
}

/** Resolves to true if the primary need not compute this fingerprint. Never rejects. */
export type Confirm = (expected: Fingerprint) => Promise<boolean>

/** One connection, whose queries all reach the same incarnation of a server. */
export interface MonitorSession {
  locate(): Promise<Observation>
  query<R>(query: CatalogQuery): Promise<readonly R[]>
}

/** A server whose catalog can be read. */
export interface CatalogSource {
  readonly node: Node
  /**
   * Runs a quick query, behind the monitor's query. Rejects if there is no connection for it. `kept` saves planning
   * it each time: a name for a text that never changes, or else the text's parts.
   */
  queryBehindMonitor<R>(text: string, kept?: CatalogQuery | string): Promise<readonly R[]>
  /**
   * The connection past a pooler, where a query can be kept. It reaches the node's present incarnation, so its answer counts like
   * the monitor's. `queryKept` resolves to `undefined` if it has no answer.
   */
  readonly direct?: { queryKept<R>(text: string, kept: CatalogQuery | string): Promise<readonly R[] | undefined> } | undefined
  /** Runs quick queries on the monitor's connection. Rejects if there is none, or if it leads through a pooler. */
  onMonitor?<T>(work: (session: MonitorSession) => Promise<T>): Promise<T>
  /** Runs `work` on a connection of its own. `keepAlive`: whether that keeps the process alive. */
  queryMany<T>(
    work: (query: RunCatalogQuery) => Promise<T>,
    timeoutMs: number,
    options: { readonly signal?: AbortSignal; readonly keepAlive?: boolean },
  ): Promise<T>
  /** Makes the server's connections lose their state before their next use. */
  resetConnections(): void
}

/** Runs a quick query on the source's direct connection, or else behind the monitor's query. */
export async function queryPastPooler<R>(
  source: CatalogSource,
  text: string,
  kept: CatalogQuery | string,
): Promise<readonly R[]> {
  const rows = source.direct && (await source.direct.queryKept<R>(text, kept))
  return rows ?? source.queryBehindMonitor<R>(text, kept)
}

/** A catalog, and the fingerprint of its names. */
export class Knowledge {
  readonly catalog = new Catalog()
  sum = 0n
  objects = 0
  isOutdated = false
  /** When the last fingerprint that matched was asked for, how much DDL had been sent by then, and for how many names. */
  checked = { at: Number.NEGATIVE_INFINITY, changes: 0, size: 0 }
  /** Whether that fingerprint holds for the primary. Any other server may lack migrations. */
  isPrimarys = false
  /** How much DDL had been sent when the first look-up began whose names that fingerprint lacks. */
  changesBeforeUnchecked = 0
  /** The server, its snapshot and the number of names, from just before the last fingerprint that matched. */
  #matchedAt: string | undefined
  /** The fingerprint's query. A catalog's names only grow, so their number identifies them. */
  #query: { readonly size: number; readonly select: string } | undefined

  get isAllChecked(): boolean {
    return this.checked.size === this.catalog.names.size
  }

  /** How much of this process's DDL the catalog is certain to show. */
  get changesSeen(): number {
    return this.isAllChecked ? this.checked.changes : Math.min(this.checked.changes, this.changesBeforeUnchecked)
  }

  /** Looks the names up. If it rejects, nothing has changed. */
  async add(names: NameList, query: RunCatalogQuery, withFamilies: boolean): Promise<void> {
    for (const { sum, objects } of await lookUp(names, this.catalog, query, withFamilies)) {
      this.sum += BigInt(sum)
      this.objects += objects
    }
  }

  /**
   * Whether the server's fingerprint is still ours. Rejects if the server does not answer.
   *
   * The fingerprint is asked for only if a transaction has ended since it last matched. The snapshot comes first: a
   * commit between the two then changes the next snapshot. In the other order it would never be noticed.
   * `isAfterDdl`: one has ended for certain.
   */
  async matches(
    source: CatalogSource,
    isAfterDdl: boolean,
    query: (select: string) => Promise<readonly FingerprintRow[]>,
    confirm: Confirm,
  ): Promise<boolean> {
    const { sum, objects, catalog } = this
    const { size } = catalog.names
    if (this.#query?.size !== size) this.#query = { size, select: fingerprintSelect(catalog.names) }
    const { select } = this.#query

    const [{ snapshot } = {}] = isAfterDdl
      ? []
      : await queryPastPooler<{ snapshot?: string }>(source, SNAPSHOT_QUERY, 'tidemark_snapshot')
    const at = snapshot && `${source.node.incarnation} ${snapshot} ${size}`
    if (at !== undefined && at === this.#matchedAt) return true

    const isConfirmed = at !== undefined && (await confirm({ select, sum, objects }))
    const matches = isConfirmed || BigInt((await query(select))[0]!.sum) === sum
    this.#matchedAt = matches ? at : undefined
    return matches
  }
}
