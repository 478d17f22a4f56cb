/**
 * Stores Tidemark's decisions on which server is the primary (`core/cluster/succession.ts`). Each decision is an
 * empty large object on the chosen server, where other processes find it. The object's number says which decision it
 * is: decision 3 has the number {@link DECISIONS} + 3.
 *
 * Any role may create such an object, and every role can see it. Physical replication copies it to the replicas.
 * Logical replication does not send it, so subscribers to the application's tables never notice. They would notice a
 * new table.
 */
import type { Decision } from '../../core/cluster/cluster.js'
import { RecentMap } from '../../core/support/recent-map.js'

const DECISIONS = 1_953_064_000
const MAX_DECISION = 999_999
/**
 * Two replicas that are promoted one after the other may give their new timelines the same number. Tidemark then
 * renumbers the later timeline, for example from 2 to 2.001. It stores that as the large object with the number
 * `EPOCHS + 2 * MAX_FRACTION + 1`.
 */
const EPOCHS = 1_954_100_000
const MAX_FRACTION = 10
const MAX_TIMELINE = 10_000_000

/**
 * SQL for the column `stored`: the numbers of the large objects that Tidemark has stored on a server, as `{1,2}`. Every
 * new connection runs this, and each further function costs it a search in the catalog. So the arithmetic is done here.
 * BETWEEN would look up its operators by the search path, where a user could have put operators of his own.
 */
export const STORED = `ARRAY(SELECT oid FROM pg_catalog.pg_largeobject_metadata
         WHERE oid OPERATOR(pg_catalog.>) '${DECISIONS}'
           AND oid OPERATOR(pg_catalog.<=) '${EPOCHS + MAX_TIMELINE * MAX_FRACTION}')::text AS stored`

/** The number of the newest decision in the column `stored`. 0: there is none. */
export function newestDecision(stored: string): number {
  return numbersFrom(DECISIONS, stored).reduce((newest, each) => (each > MAX_DECISION ? newest : Math.max(newest, each)), 0)
}

/** The objects in the column `stored` from `first` on, counted from there. */
function numbersFrom(first: number, stored: string): number[] {
  return (stored.match(/\d+/g) ?? []).map(each => Number(each) - first).filter(each => each >= 0)
}

/**
 * Returns the SQL that stores a decision (which server is the primary) as one or two large objects. It skips objects
 * that exist. If another process stores the same decision at this moment, the SQL fails with a unique violation. Then
 * send it again.
 */
export function leaveDecision({ number, epoch }: Omit<Decision, 'node'>): string {
  const objects = [DECISIONS + number]
  if (epoch !== undefined) objects.push(EPOCHS + Math.floor(epoch) * MAX_FRACTION + fractionOf(epoch))
  if (number > MAX_DECISION || (epoch !== undefined && (epoch > MAX_TIMELINE || fractionOf(epoch) >= MAX_FRACTION))) {
    throw new RangeError(`a decision with these numbers cannot be stored: ${number}, ${epoch}`)
  }
  // `SET LOCAL`: after a failover there may be no standby to wait for. Both statements are one request. So both
  // objects are stored or none, and the setting does not reach the next client of a pooler.
  return `SET LOCAL synchronous_commit = local; SELECT lo_create(id::oid) FROM unnest(ARRAY[${objects.join()}]) AS id
          WHERE NOT EXISTS (SELECT FROM pg_largeobject_metadata WHERE oid = id::oid)`
}

/**
 * The new numbers that Tidemark has given to timelines whose numbers were not unique. The key is the server's
 * incarnation (its life since the last restart) and the timeline's old number. A server's answer stays true until the
 * server restarts.
 */
const epochs = new RecentMap<string, number>(1_000)

/** Remembers the new numbers of timelines in the column `stored`. */
export function learnEpochs(incarnation: string, stored = ''): void {
  for (const each of numbersFrom(EPOCHS, stored)) {
    const timeline = Math.floor(each / MAX_FRACTION)
    const key = `${incarnation}/${timeline}`
    const epoch = Number((timeline + (each % MAX_FRACTION) / 1_000).toFixed(3))
    epochs.set(key, Math.max(epoch, epochs.get(key) ?? 0))
  }
}

/** Returns the number of a timeline: the new one if Tidemark has renumbered it (2.001 in place of 2). */
export function epochOf(incarnation: string, timeline: number): number {
  return epochs.get(`${incarnation}/${timeline}`) ?? timeline
}

function fractionOf(epoch: number): number {
  return Math.round((epoch % 1) * 1_000)
}
