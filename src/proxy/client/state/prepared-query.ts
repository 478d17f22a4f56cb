/**
 * Runs the query for a session's settings as a prepared statement. It follows each change of a tenant, and planning it costs
 * the primary more than the read that it lets a replica serve.
 *
 * The statement lives in the client's session. `ExpectedAnswers` sees a DISCARD ALL or DEALLOCATE ALL of the client, and the
 * statement is then prepared again. A function can drop or replace it unseen, so its answer must end with the statement's name.
 * It is closed before a request that lists prepared statements (`prepared-statements.ts`).
 */
import { randomBytes } from 'node:crypto'
import type { ServerConnection } from '../../backend/wire/server-connection.ts'
import { WireStep } from '../../backend/wire/step.ts'
import { UNKNOWN } from '../../sql/shape.ts'
import * as wire from '../../wire/index.ts'

/** Random, so that no client uses it. */
export const OWN_STATEMENT = `tidemark_${randomBytes(6).toString('hex')}`

const RUN = [wire.bind('', OWN_STATEMENT), wire.execute('')]
const SAVEPOINT = unprepared('savepoint tidemark')
const RELEASE = unprepared('release tidemark')
const CLOSE_UNNAMED_STATEMENT = wire.close('S', '')
const END = [wire.close('P', ''), wire.SYNC]

/**
 * Resolves to the rows of `select`, which must end with its select list. In a transaction it runs within the savepoint
 * `tidemark`, to which the caller must roll back after an error. Also rejects if the statement was dropped or replaced.
 */
export async function queryPrepared(primary: ServerConnection, select: string): Promise<(string | null)[][]> {
  const query = [...preparing(primary, `${select}, '${OWN_STATEMENT}'`), ...hidden(RUN)]
  const steps = primary.status === wire.STATUS.idle ? query : [...hidden(SAVEPOINT), ...query, ...hidden(RELEASE)]

  // The client must not find our unnamed statement or portal.
  const rows = await primary.perform([...steps, WireStep.hidden(CLOSE_UNNAMED_STATEMENT, ''), ...hidden(END)])
  if (rows[0]?.pop() !== OWN_STATEMENT) throw new Error("the session has replaced the proxy's prepared statement")
  return rows
}

/** No steps if the session has this text already. The text changes when the client uses another setting. */
function preparing({ expected }: ServerConnection, text: string): WireStep[] {
  const parse = wire.parse(OWN_STATEMENT, text)
  if (expected.prepared.get(OWN_STATEMENT)?.bytes.equals(parse)) return []

  return [
    WireStep.hidden(wire.close('S', OWN_STATEMENT), OWN_STATEMENT),
    WireStep.hidden(parse, OWN_STATEMENT, { bytes: wire.ownCopy(parse), shape: UNKNOWN }),
  ]
}

function unprepared(text: string): Buffer[] {
  return [wire.parse('', text), wire.bind('', ''), wire.execute('')]
}

function hidden(messages: readonly Buffer[]): WireStep[] {
  return messages.map(message => WireStep.hidden(message))
}
