/**
 * The table for the test with several regions. Each write adds a row, and no row ever changes. So two regions never conflict,
 * and all regions end with the same rows.
 *
 * Each row has a stamp. It is the server's time, but always higher than the stamp of the row that the new one replaces. A key's
 * value is in the row with the highest stamp. So all regions agree on the value, even if their clocks are wrong.
 */
import { isDeepStrictEqual } from 'node:util'
import { CREATE_REGION_TABLE } from '../../engines/postgres/regions/region-table.ts'
import type { VersionRecord } from '../../testing/history/record.ts'
import type { Cluster, Regions } from '../../testing/index.ts'
import type { KeyValueSql } from '../engines/tool-engine.ts'

/** SQL for the function `wall_clock()`: the server's time in microseconds, plus an error of `aheadMs` milliseconds. */
const clockSql = (aheadMs: number) => `CREATE OR REPLACE FUNCTION wall_clock() RETURNS bigint LANGUAGE sql AS
  'SELECT (extract(epoch FROM clock_timestamp()) * 1e6)::bigint + ${Math.round(aheadMs)} * 1000'`

const LAST = 'SELECT value, prev, stamp FROM versions WHERE key = $1 ORDER BY stamp DESC, value DESC LIMIT 1'

export const VERSIONS_SCHEMA = `CREATE TABLE versions (key text, value text PRIMARY KEY, prev text, stamp bigint);
  CREATE INDEX ON versions (key, stamp, value);
  CREATE PUBLICATION versions FOR TABLE versions WITH (publish = 'insert');
  ${clockSql(0)};
  ${CREATE_REGION_TABLE}`

export const PUBLICATIONS = ['versions', 'tidemark_regions']

export const VERSIONS_SQL: KeyValueSql = {
  read: LAST,
  write: `INSERT INTO versions
    SELECT $1, $2, last.value, greatest(wall_clock(), last.stamp + 1)
    FROM (VALUES (1)) AS one LEFT JOIN (${LAST}) AS last ON true
    RETURNING value, prev`,
}

/** Sets the error of the clock that orders a region's writes: `aheadMs` milliseconds ahead, or behind if negative. */
export async function setClock(region: Cluster, aheadMs: number): Promise<void> {
  await region.query(region.primary, clockSql(aheadMs))
}

interface Row {
  readonly key: string
  readonly value: string
}

export interface Ending {
  readonly versions: readonly VersionRecord[]
  /** The value of each key. */
  readonly finals: ReadonlyMap<string, string>
  /** How long it took until all regions had the same rows. `undefined`: they still differed after the time-out. */
  readonly equalAfterMs: number | undefined
}

/** Waits until all regions have the same rows, for at most `timeoutMs`. Returns the rows of the first region. */
export async function collectEnding(regions: Regions, timeoutMs: number): Promise<Ending> {
  const startedAt = performance.now()
  for (;;) {
    const [first = [], ...others] = await Promise.all(regions.names.map(region => rowsOf(regions, region)))
    const elapsedMs = performance.now() - startedAt
    const isEqual = others.every(rows => rows.length === first.length && isDeepStrictEqual(rows, first))
    if (!isEqual && elapsedMs <= timeoutMs) continue
    return {
      ...versionsOf(first),
      equalAfterMs: isEqual ? elapsedMs : undefined,
    }
  }
}

/** Lists which value each value replaced: the one with the next lower stamp, even if the writer did not know that one. */
function versionsOf(rows: readonly Row[]): Pick<Ending, 'versions' | 'finals'> {
  const finals = new Map<string, string>()
  const versions = rows.map(({ key, value }): VersionRecord => {
    const prev = finals.get(key) ?? null
    finals.set(key, value)
    return { type: 'version', key, value, prev }
  })
  return { versions, finals }
}

/** All rows of a region, oldest first by their time stamps. */
function rowsOf(regions: Regions, region: string): Promise<Row[]> {
  const cluster = regions.cluster(region)
  return cluster.query<Row>(cluster.primary, 'SELECT key, value FROM versions ORDER BY stamp, value')
}
