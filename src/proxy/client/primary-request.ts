/** Notes what a request does that is about to run on the primary: to the session, to its transaction, and to the counters. */
import { countPrimaryRead } from '../../core/read/read-on-primary.js'
import { UNKNOWN_SETTINGS_WARNING } from '../../engines/postgres/statement/session-use.js'
import { pinsTransaction } from '../../engines/postgres/transaction-rule.js'
import { tellOfLongRead } from '../../engines/sql/skim.js'
import type { WireStep } from '../backend/step.js'
import { COMMIT_WAIT } from '../sql/own-settings.js'
import { type Shape, UNKNOWN } from '../sql/shape.js'
import { FRONT } from '../wire/index.js'
import type { Client } from './client.js'
import { tokensOf } from './local-answer.js'
import { COMPUTED_NAME, leavesPortal, type Obstacle, readsNoTable } from './obstacle.js'
import { askedGuarantee } from './read-scope.js'
import { CUT_BY_SIZE_WARNING, isCutBySize, type Request } from './request-reader.js'

/** Why the primary runs a request, and what is known of it from a try on the replicas. */
export interface Fallback extends Obstacle {
  /** Whether the core has counted its first read. */
  readonly isCounted?: boolean
  /** Whether a replica has refused it because it writes, whatever the catalog says. */
  readonly writes?: boolean
  /** Ends the read's timing, and frees its slot. The answer to a deferred BEGIN must do neither. May be called again. */
  readonly onEnd?: ((isAnswered: boolean) => void) | undefined
}

export const startsStatement = ({ type }: WireStep): boolean =>
  type === FRONT.bind || type === FRONT.query || type === FRONT.functionCall

export function noteOnPrimary(request: Request, why: Fallback, client: Client): void {
  const { context, servers, state, transaction, onPrimary } = client
  const primary = servers.primary!
  const skipsWait = state.settings !== undefined && /^(off|false|no|0)$/.test(state.lastValue(COMMIT_WAIT))
  const guarantee = askedGuarantee(client) === 'latest' ? 'latest' : context.guarantee
  let isCounted = why.isCounted === true
  let pins = why.writes === true || leavesPortal(request)
  let showsData = false
  const isCut = why.reason === 'not-understood' && isCutBySize(request)
  if (why.writes) state.leave('anything')
  for (const step of request) {
    const { type, shape = UNKNOWN } = step
    if (type === FRONT.execute) state.resets = shape.resets
    if (!startsStatement(step)) continue
    state.noteText(shape)
    pins ||= shape.pins
    let writes = shape.writes || why.writes === true
    step.countsAsWrite = writes && shape.longRead === undefined
    if (shape.longRead !== undefined) {
      countPrimaryRead(context.database.cluster, primary.node, why.reason, shape.longRead, onPrimary, guarantee)
      tellOfLongRead(context.database.executor)
    }
    for (const text of shape.statements) {
      const classified = state.classify(text)
      const { kind, sets, takesSnapshot, relations, declaresCursor, onlyChangesSession } = classified.statement
      state.noteStatement(text, classified)
      // The transaction stays open on the primary, so it keeps what a SET has made.
      const isMore = !(kind === 'session' && sets.length > 0) && pinsTransaction(classified)
      pins ||= isMore
      // Only a migration can have made such a read a write. Its own client would see that write, and nobody waits.
      if (classified.wasPlain && classified.onlyReads) step.write = 'skips-wait'
      else if (isMore && !onlyChangesSession && (kind !== 'session' || takesSnapshot)) {
        writes = true
        step.countsAsWrite ||= kind !== 'read' && !declaresCursor
      }
      showsData ||= takesSnapshot && !onlyChangesSession && !readsNoTable(classified)
      if ((kind !== 'read' && !declaresCursor) || !takesSnapshot || (sets.length > 0 && relations.length === 0)) continue
      if (classified.statement.isSkimmed) tellOfLongRead(context.database.executor)
      if (isCut && classified.standby) context.serverSettings.warnOnce(CUT_BY_SIZE_WARNING)
      if (why === COMPUTED_NAME && classified.readsSettings === 'any' && !classified.wasPlain)
        context.serverSettings.warnOnce(UNKNOWN_SETTINGS_WARNING)
      if (isCounted) onPrimary.add(text.trim(), why.reason)
      else countPrimaryRead(context.database.cluster, primary.node, why.reason, text.trim(), onPrimary, guarantee)
      isCounted = false
    }
    if (type === FRONT.query) state.resets = shape.resets
    if (writes) step.write = skipsWait ? 'skips-wait' : 'waits'
    if (step.write === 'waits') context.database.executor.context.onUnheldWrite?.()
    showsData ||= writes
    noteToken(step, shape, client)
  }
  if (showsData) client.bookmarks.expectPrimary(why.isCounted === true && why.reason === 'behind')
  if (pins) transaction.leave()
}

/** A SET among others, or RESET ALL. */
function noteToken(step: WireStep, { token, misuses }: Shape, { context, tokens, servers, output }: Client): void {
  if (token === undefined || misuses !== undefined || !context.hasSecret) return
  tokens.set(tokensOf(step))
  const report = servers.primary!.isInMessage ? undefined : tokens.report()
  if (report !== undefined) output.write(report)
}
