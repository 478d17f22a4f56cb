/** Writes the notes that `decisions.ts` reads, and removes the large objects of older releases. */
import type pg from 'pg'
import type { Decision } from '../../../../core/cluster/cluster.ts'
import { OWN_TYPES } from '../../driver/driver.ts'
import { type Decided, decidedBy, includes, joined, NOTE, parseStored, STORED, type Stored } from '../../server/decisions.ts'

/** After a failover there may be no standby to wait for. `LOCAL`: no setting reaches the next client of a pooler. */
const BEGIN = `BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL synchronous_commit = local; SET LOCAL search_path = pg_catalog, pg_temp`
const OWN_SETTINGS = 'ALTER ROLE SESSION_USER IN DATABASE template0'
/** The errors of the slower of two processes that change the same row of the catalog, or remove the same object. */
const CONCURRENT = new Set(['23505', 'XX000', '42704'])
const ATTEMPTS = 5

/** Stores a decision on the client's server. Rejects with the server's error; then nothing has changed. */
export function storeDecision(client: pg.Client, decision: Omit<Decision, 'node'>): Promise<void> {
  return inTransaction(client, () => raiseNote(client, decidedBy(decision)))
}

/**
 * Copies all that a server has stored into the note of the client's user. So a decision outlives the role that made it.
 * The same transaction removes the large objects of older releases, if they are empty and the user has the owner's rights.
 */
export function tidyDecisions(client: pg.Client): Promise<void> {
  return inTransaction(client, async () => {
    const { all, objects } = await readStored(client)
    await client.query(
      `SELECT lo_unlink(oid) FROM pg_largeobject_metadata
       WHERE oid = ANY ('{${objects.map(({ oid }) => oid)}}')
         AND CASE WHEN pg_has_role(lomowner, 'USAGE') THEN lo_get(oid, 0, 1) = '' END`,
    )
    await raiseNote(client, all)
  })
}

/**
 * Adds `decided` to the note of the client's user.
 *
 * **The race.** Two processes read the note, and then write it. The later one would overwrite a greater number. So the
 * note is read again after a first change has locked its row. A concurrent writer then fails, and tries again.
 */
async function raiseNote(client: pg.Client, decided: Decided): Promise<void> {
  if (includes((await readStored(client)).own, decided)) return
  // A role that was set for this connection may not change the settings of the user.
  await client.query(`SET LOCAL ROLE NONE; ${OWN_SETTINGS} SET lock_timeout = 0`)
  const { number, renumberedIds } = joined([(await readStored(client)).all, decided])
  const note = [NOTE, number, ...renumberedIds.map(timelineId => timelineId.toFixed(3))].join(' ')
  await client.query(`${OWN_SETTINGS} SET application_name = '${note}'; ${OWN_SETTINGS} RESET lock_timeout`)
}

async function readStored(client: pg.Client): Promise<Stored> {
  const { rows } = await client.query<{ stored: string }>({ text: `SELECT ${STORED}`, types: OWN_TYPES })
  return parseStored(rows[0]!.stored)
}

async function inTransaction<T>(client: pg.Client, work: () => Promise<T>): Promise<T> {
  for (let attempt = 1; ; attempt++) {
    try {
      await client.query(BEGIN)
      const result = await work()
      await client.query('COMMIT')
      return result
    } catch (error) {
      await client.query('ROLLBACK').catch(() => {})
      if (attempt === ATTEMPTS || !CONCURRENT.has((error as pg.DatabaseError).code ?? '')) throw error
    }
  }
}
