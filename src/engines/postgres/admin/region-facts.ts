import type pg from 'pg'
import { SUBSCRIPTIONS, type Subscription, WITHOUT_RULE, type WithoutRule } from '../regions/subscriptions.ts'
import { parseLsn } from '../server/wal/lsn.ts'

/** What a region's primary says about its replication with other regions. The lists of a standby are empty. */
export interface RegionFacts {
  readonly subscriptions: readonly Subscription[]
  /**
   * The slots in `synchronized_standby_slots` whose standbys are not connected. Until these standbys are back, the
   * other regions get no writes of this region.
   */
  readonly missingStandbys: readonly string[]
  /**
   * Whether the regions may replicate without subscriptions, by an extension such as pgactive. Then missing subscriptions are
   * no problem.
   */
  readonly hasOtherTool: boolean
  /** Tables that users may edit in several regions, although no rule decides which version wins. `null`: none. */
  readonly withoutRule: string | null
  /** The rights on the table `tidemark_regions` that the user in the server's URL lacks. */
  readonly missingRights: readonly string[]
  /**
   * The rows of `tidemark_regions`: the last position of each history that has arrived. Of its own history, the region has
   * written the rows itself.
   */
  readonly positions: ReadonlyMap<string, bigint>
}

/** Since this version, PostgreSQL can replicate between regions in both directions. */
const MIN_VERSION = 160_000

const PLACE = `
SELECT to_regclass('tidemark_regions') IS NOT NULL AS "isInRegion",
  (SELECT coalesce(json_agg(needed), '[]') FROM unnest(ARRAY['SELECT', 'INSERT', 'DELETE']) needed
    WHERE NOT has_table_privilege(to_regclass('tidemark_regions'), needed)) AS "missingRights",
  EXISTS (SELECT FROM pg_extension WHERE extname IN ('spock', 'pgactive', 'bdr')) AS "hasOtherTool",
  (SELECT coalesce(json_agg(slot), '[]') FROM regexp_split_to_table(
    replace(coalesce(current_setting('synchronized_standby_slots', true), ''), '"', ''), '\\s*,\\s*') slot
    WHERE slot <> '' AND slot NOT IN (SELECT slot_name FROM pg_replication_slots WHERE active)) AS "missingStandbys"`

interface Place extends Omit<RegionFacts, 'subscriptions' | 'positions' | 'withoutRule'> {
  readonly isInRegion: boolean
}

/**
 * Asks a server about its replication with other regions. Resolves to `undefined` if its database has no table
 * `tidemark_regions`.
 */
export async function queryRegion(
  client: pg.Client,
  versionNumber: number,
  isStandby: boolean,
): Promise<RegionFacts | undefined> {
  const { isInRegion, ...place } = (await client.query<Place>(PLACE)).rows[0]!
  if (!isInRegion) return undefined
  const nothing = { subscriptions: [], withoutRule: null, positions: new Map<string, bigint>() }
  if (isStandby || versionNumber < MIN_VERSION) return { ...nothing, missingStandbys: [], missingRights: [], hasOtherTool: true }
  const { rows: subscriptions } = await client.query<Subscription>(SUBSCRIPTIONS)
  const positions = place.missingRights.includes('SELECT') ? nothing.positions : await queryPositions(client)
  const { rows: unruled } = await client.query<WithoutRule>(WITHOUT_RULE)
  return { ...place, subscriptions, positions, withoutRule: unruled[0]!.tables }
}

/** Reads {@link RegionFacts.positions}. */
export async function queryPositions(client: pg.Client): Promise<ReadonlyMap<string, bigint>> {
  const { rows } = await client.query<{ lineage: string; position: string }>(
    'SELECT lineage, max(position)::text AS position FROM tidemark_regions GROUP BY lineage',
  )
  return new Map(rows.map(({ lineage, position }) => [lineage, parseLsn(position)]))
}
