/**
 * Decides whether a statement writes. Each engine's classifier finds three facts, and only this file interprets them:
 *
 * | Fact                  | Source               | Question                                                |
 * |-----------------------|----------------------|---------------------------------------------------------|
 * | `dataAccess`          | the text             | What is the most that it can do to data?                |
 * | `needsWritableServer` | the text             | Would a read-only server refuse it?                     |
 * | `isProvenRead`        | the text and catalog | Is it a query that writes nothing, whatever it reaches? |
 *
 * The first two are independent. `LOCK TABLE` changes no data, but a replica refuses it. `CALL` may write, but a replica runs it.
 * Hints and options change none of the three. `consequences.ts` says what follows from the answers.
 */
import type { CatalogAccess, SqlClassified, SqlStatement, TextAccess } from './classified.ts'
import { beginsLikeWrite } from './skim.ts'

/** Whether the text touches no row and takes no lock, so that it has no replica to wait for. */
export function touchesNoData({ dataAccess }: TextAccess): boolean {
  return dataAccess === 'none'
}

/** Whether the text may change data, also by a function that it calls. */
export function textMayWrite({ dataAccess }: TextAccess): boolean {
  return dataAccess === 'may-write'
}

/** Whether the text may need a transaction that is not READ ONLY. */
export function mayWriteOrLock(statement: TextAccess): boolean {
  return textMayWrite(statement) || statement.needsWritableServer
}

/** Whether a read-only server would refuse the text. One that was not parsed is judged by its words. */
export function showsWrite({ kind, needsWritableServer, isSkimmed }: SqlStatement, text = ''): boolean {
  return needsWritableServer || (isSkimmed ? kind === 'write' : kind === 'unknown' && beginsLikeWrite(text))
}

/** Whether the statement is a query that certainly writes nothing. */
export function onlyReads({ isProvenRead }: CatalogAccess): boolean {
  return isProvenRead === true
}

/** Whether the statement is a query that stays unproven although the catalog has answered, because it calls code or leaves state. */
export function isSuspectRead(classified: SqlClassified): boolean {
  return classified.statement.kind === 'read' && !onlyReads(classified) && !classified.isPending
}

/** Whether there is a reason to take the statement for a write. Missing knowledge of the catalog is no such reason. */
export function looksLikeWrite(classified: SqlClassified): boolean {
  const { statement, standby } = classified
  if (touchesNoData(statement)) return false
  return statement.kind === 'write' || statement.kind === 'unknown' || (isSuspectRead(classified) && !standby)
}

/** Whether nothing rules out that the statement changes data. */
export function mayChangeData(classified: SqlClassified): boolean {
  const { statement, isPending, reachesCode } = classified
  const { kind, isSkimmed, declaresCursor, functions } = statement
  if (onlyReads(classified)) return false
  // Without a list of the functions that it calls, the text is proof only for a statement such as SET.
  if (functions === undefined) return kind !== 'session' || textMayWrite(statement)
  if (!textMayWrite(statement)) return false

  // Without a function, only a view or a policy could make a query write. Until the catalog has answered, any name may be one.
  const isQuery = kind === 'read' ? !isSkimmed : kind === 'session' && declaresCursor
  const runsNoCode = functions.length === 0 && !isPending && !reachesCode
  return !(isQuery && runsNoCode)
}

/** What is known of a supposed read after a server has refused it: it may write, and to any table. */
export function asRefusedRead<C extends SqlClassified>(classified: C): C {
  return { ...classified, isProvenRead: false, scopes: undefined }
}
