/** Decides whether an SQL text may run on a standby. */

import type { Catalog } from '../catalog/catalog.ts'
import { isAboutOneServer, REMOTE } from '../catalog/obstacles.ts'
import type { Statement } from '../text/statement.ts'
import { Inspection, type Objection } from './inspection.ts'
import { reachedUse } from './reached-use.ts'

/** Whether an SQL text may run on a hot standby, as far as its parse tree and the catalog can tell. */
export interface StandbyVerdict {
  readonly allowed: boolean
  /** The reason for a "no", for a log or a report. Empty when allowed. */
  readonly reason: string
  /** True if the only obstacle is a name that the catalog does not know. */
  readonly unknown: boolean
  /** True if the only obstacle is a `SessionUse.approximateName`. Default false. */
  readonly isApproximate?: boolean
}

const ALLOWED: StandbyVerdict = Object.freeze({ allowed: true, reason: '', unknown: false })

const mayWrite: Objection = ({ obstacle }) => (isAboutOneServer(obstacle) ? undefined : obstacle)
const isRemote: Objection = ({ obstacle }) => (obstacle === REMOTE ? obstacle : undefined)

/** A "no" for another reason than an unknown name. */
export function refusal(reason: string): StandbyVerdict {
  return { allowed: false, reason, unknown: false }
}

/**
 * Decides by the names in a text whether it may run on a standby. In doubt the answer is no.
 *
 * Allowed means: the text writes nothing, leaves nothing on the connection, and holds no lock after its end. This
 * relies on the labels STABLE and IMMUTABLE. PostgreSQL does not check those labels, so `effects.ts` looks for
 * certain words in the functions' bodies.
 *
 * If a read has the comment `tidemark: replica`, its functions, operators and types are not checked: the author is
 * responsible for them. Functions that may write on another server are refused all the same.
 *
 * Not covered: whether the standby has caught up, whether it has the right settings, and whether the catalog has
 * changed since it was read.
 */
export function standbyVerdict(statement: Statement, catalog: Catalog): StandbyVerdict {
  if (statement.kind !== 'read' || statement.isSkimmed) return refusal(statement.reason)
  if (statement.hint === 'primary') return refusal('a comment in it asks for the primary')
  if (statement.leavesState) return refusal('it leaves state behind on its connection')
  if (statement.hint === 'replica') return writesElsewhere(statement, catalog) ? refusal(REMOTE) : ALLOWED
  if (statement.showsSettings) return refusal('it shows a setting of the server that it runs on')
  if (catalog.obstacle !== undefined) return refusal(catalog.obstacle)
  const { obstacle, unknown } = new Inspection(statement, catalog).inspect()
  if (obstacle !== undefined) return refusal(obstacle)
  if (unknown !== undefined) return { allowed: false, reason: unknown, unknown: true }

  const { localName, approximateName } = reachedUse(statement, catalog, false)
  const name = localName ?? approximateName
  if (name === undefined) return ALLOWED
  return { ...refusal(`it may read ${name}, of which each server has its own version`), isApproximate: localName === undefined }
}

/** Whether an SQL text certainly writes nothing, on any server. Ignores hints such as `tidemark: replica`. */
export function isProvenRead(statement: Statement, catalog: Catalog): boolean {
  if (statement.kind !== 'read' || statement.leavesState || catalog.obstacle !== undefined) return false
  const { obstacle, unknown } = new Inspection(statement, catalog, mayWrite).inspect()
  return obstacle === undefined && unknown === undefined
}

/**
 * Whether a text may write on another server, through `dblink` for example. A standby does not refuse such a write.
 * So a hint cannot send the text to a replica. On the primary, Tidemark asks for the log position behind the text, as
 * behind any write.
 */
export function writesElsewhere(statement: Statement, catalog: Catalog): boolean {
  return new Inspection(statement, catalog, isRemote).inspect().obstacle !== undefined
}
