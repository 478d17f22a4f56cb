/**
 * Reads Tidemark's decisions on which server is the primary (`core/failover/succession.ts`). `store-decision.ts` writes
 * them.
 *
 * A decision is a *note*: a setting of the deciding role for the database `template0`, which takes no connections. So
 * the setting never takes effect. `tidemark-decision 3 2.001` says that the newest decision is 3, and that timeline 2
 * has the new number 2.001 (`core/failover/claims.ts`).
 *
 * **Why there.** Every role may write its own settings, and may read those of all roles. Physical replication copies
 * them, and logical replication does not. No dump includes `template0`, and `DROP ROLE` removes a role's settings. A
 * table or a large object would need rights, would be dumped, and would keep its owner from being dropped.
 *
 * There is no note until a failover, a second writable server or a manual choice. Running processes copy it to their own role.
 *
 * Only notes of roles that may connect to this database count. So strangers on a shared server decide nothing.
 */
import { RecentMap } from '../../../core/support/recent-map.ts'
import { type DecisionObject, decisionObjects, OBJECTS } from './decision-objects.ts'

export const NOTE = 'tidemark-decision'
/** A note in the column `stored`, behind `t` if it is that of the connection's user. */
const NOTES = /([tf])tidemark-decision (\d{1,9})((?: \d{1,10}\.\d{3})*);/g

/** SQL for the column `stored`: a text with the large objects of older releases, and the notes. Every new connection runs this. */
export const STORED = `pg_catalog.concat(${OBJECTS},
       ARRAY(SELECT pg_catalog.concat(pg_catalog.nameeq(pg_catalog.pg_get_userbyid(setrole), SESSION_USER),
           pg_catalog.substring(setconfig::text, '${NOTE} [ .0-9]*'), ';')
         FROM pg_catalog.pg_db_role_setting WHERE pg_catalog.textlike(setconfig::text, '%=${NOTE} %')
           AND pg_catalog.has_database_privilege(setrole, pg_catalog.current_database(), 'CONNECT'))) AS stored`

/** The number of the newest decision (0: none), and the new numbers of timelines. */
export interface Decided {
  readonly number: number
  readonly renumberedIds: readonly number[]
}

export interface Stored {
  /** What all notes and objects say together. */
  readonly all: Decided
  /** The note of the connection's user. */
  readonly own: Decided
  readonly objects: readonly DecisionObject[]
}

/** Reads the column `stored`. */
export function parseStored(stored: string): Stored {
  const objects = decisionObjects((stored.slice(0, stored.indexOf('}')).match(/\d+/g) ?? []).map(Number))
  const notes = [...stored.matchAll(NOTES)].map(([, isOwn, number, renumberedIds]) => ({
    isOwn: isOwn === 't',
    number: Number(number),
    renumberedIds: renumberedIds!.split(' ').slice(1).map(Number),
  }))
  return { all: joined([...notes, ...objects.map(decidedBy)]), own: joined(notes.filter(({ isOwn }) => isOwn)), objects }
}

export function decidedBy({ number = 0, epoch }: { readonly number?: number; readonly epoch?: number | undefined }): Decided {
  return { number, renumberedIds: epoch === undefined ? [] : [epoch] }
}

export function joined(all: readonly Decided[]): Decided {
  const renumberedIds = [...new Set(all.flatMap(each => each.renumberedIds))].sort((a, b) => a - b)
  return { number: Math.max(0, ...all.map(({ number }) => number)), renumberedIds }
}

/** Whether `one` says all that `other` says. */
export function includes(one: Decided, other: Decided): boolean {
  return one.number >= other.number && other.renumberedIds.every(timelineId => one.renumberedIds.includes(timelineId))
}

/** The number of the newest decision in the column `stored`. 0: there is none. */
export function newestDecision(stored: string): number {
  return parseStored(stored).all.number
}

/**
 * The new numbers that Tidemark has given to timelines whose numbers were not unique. The key is the server's
 * incarnation (its life since the last restart) and the timeline's old number. A server's answer stays true until the
 * server restarts.
 */
const renumberedIds = new RecentMap<string, number>(1_000)

/** Remembers the new numbers of timelines in the column `stored`. */
export function learnRenumberedIds(incarnation: string, stored?: string): void {
  if (stored === undefined) return

  for (const timelineId of parseStored(stored).all.renumberedIds) {
    const key = `${incarnation}/${Math.floor(timelineId)}`
    renumberedIds.set(key, Math.max(timelineId, renumberedIds.get(key) ?? 0))
  }
}

/** Returns the number of a timeline: the new one if Tidemark has renumbered it (2.001 in place of 2). */
export function timelineIdOf(incarnation: string, timeline: number): number {
  if (renumberedIds.size === 0) return timeline
  return renumberedIds.get(`${incarnation}/${timeline}`) ?? timeline
}
