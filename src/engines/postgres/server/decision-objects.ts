/**
 * The form in which older releases stored a decision on the primary: an empty large object, whose number says which
 * decision it is.
 *
 * Such an object does harm. A backup by a role that may not read it fails, its owner cannot be dropped, and a dump
 * carries it into other clusters. So `decision-keeper.ts` copies the decision into a note, and removes the object.
 */

/** Decision 3 is the object `DECISIONS + 3`. */
const DECISIONS = 1_953_064_000
const MAX_DECISION = 999_999
/** The new number 2.001 for timeline 2 is the object `RENUMBERINGS + 2 * MAX_FRACTION + 1`. */
const RENUMBERINGS = 1_954_100_000
const MAX_FRACTION = 10
const MAX_TIMELINE = 10_000
/** More objects than this are the application's. */
const MAX_OBJECTS = 200
/** This many decisions in a row may be missing on a server, because they were stored on its rivals. */
const MAX_MISSING = 50

/**
 * SQL for an array of the large objects that may be Tidemark's, and of their neighbours. The index bounds the work.
 * BETWEEN would look up its operators by the search path, where a user could have put other operators.
 */
export const OBJECTS = `ARRAY(SELECT oid FROM pg_catalog.pg_largeobject_metadata
         WHERE oid OPERATOR(pg_catalog.>) '${DECISIONS - MAX_DECISION}'
           AND oid OPERATOR(pg_catalog.<) '${RENUMBERINGS + MAX_TIMELINE * MAX_FRACTION}' ORDER BY oid LIMIT ${MAX_OBJECTS + 1})`

/** An object holds either the number of a decision, or the new number of a timeline. */
export interface DecisionObject {
  readonly oid: number
  readonly number?: number
  readonly epoch?: number
}

/**
 * Reads the result of {@link OBJECTS}. PostgreSQL's own numbering may have reached this range, and put objects of the
 * application there. So if one of the objects cannot be a decision, none counts as one.
 */
export function decisionObjects(oids: readonly number[]): readonly DecisionObject[] {
  if (oids.length > MAX_OBJECTS) return []
  const objects = oids.flatMap((oid): DecisionObject[] => {
    const number = oid - DECISIONS
    // An operator's decisions are multiples of 1000. All others count up from there, one by one.
    if (number > 0 && number <= MAX_DECISION) return number % 1_000 <= oids.length + MAX_MISSING ? [{ oid, number }] : []
    const [timeline, fraction] = [Math.floor((oid - RENUMBERINGS) / MAX_FRACTION), (oid - RENUMBERINGS) % MAX_FRACTION]
    return timeline > 1 && fraction > 0 ? [{ oid, epoch: Number(`${timeline}.00${fraction}`) }] : []
  })
  return objects.length === oids.length ? objects : []
}
