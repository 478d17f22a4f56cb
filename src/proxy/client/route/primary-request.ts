/** Notes what a request does that is about to run on the primary: to the session, to its transaction, and to the counters. */

import type { Listed } from '../../../core/events/primary-statements.ts'
import { countPrimaryRead } from '../../../core/read/read-on-primary.ts'
import type { Classified } from '../../../engines/postgres/statement/classified.ts'
import { UNKNOWN_SETTINGS_WARNING } from '../../../engines/postgres/statement/text/session-use.ts'
import { pinsTransaction } from '../../../engines/postgres/transaction-rule.ts'
import { consequencesOf } from '../../../engines/sql/statement/consequences.ts'
import { onlyReads, touchesNoData } from '../../../engines/sql/statement/data-access.ts'
import { logLongRead } from '../../../engines/sql/statement/skim.ts'
import type { ServerConnection } from '../../backend/wire/server-connection.ts'
import type { WireStep } from '../../backend/wire/step.ts'
import { COMMIT_WAIT } from '../../sql/own-settings.ts'
import { type Shape, UNKNOWN } from '../../sql/shape.ts'
import { FRONT } from '../../wire/index.ts'
import type { Client } from '../state/client.ts'
import { CUT_BY_SIZE_WARNING, isCutBySize, type Request } from '../state/request-reader.ts'
import { tokensOf } from './local-answer.ts'
import { COMPUTED_NAME, leavesPortal, type Obstacle, readsNoTable } from './obstacle.ts'
import { plainCursorQuery } from './plain-cursor.ts'
import { requestedGuarantee } from './read-scope.ts'

/** Why the primary runs a request, and what is known of it from an attempt on the replicas. */
export interface Fallback extends Obstacle {
  /** Whether the core has counted its first read. */
  readonly isCounted?: boolean
  /** Whether a replica has refused it because it writes, whatever the catalog says. */
  readonly writes?: boolean
  /** Ends the read's timing, and frees its slot. The answer to a deferred BEGIN must do neither. May be called again. */
  readonly onEnd?: ((isAnswered: boolean, hasError?: boolean) => void) | undefined
}

export const startsStatement = ({ type }: WireStep): boolean =>
  type === FRONT.bind || type === FRONT.query || type === FRONT.functionCall

export function noteOnPrimary(request: Request, why: Fallback, client: Client, primary: ServerConnection): void {
  new PrimaryRequest(request, why, client, primary).note()
}

/** Collects the effects of one request, statement by statement. */
class PrimaryRequest {
  readonly #request: Request
  readonly #why: Fallback
  readonly #client: Client
  readonly #primary: ServerConnection
  // These two come from the settings before the request, which its own statements may change.
  readonly #skipsWait: boolean
  readonly #guarantee: Client['context']['guarantee']
  /** Whether the request runs on the primary only because of its size. */
  readonly #isCutBySize: boolean
  /** Whether the core has already counted the next read. */
  #isCounted: boolean
  /** Whether the transaction must stay on the primary from now on. */
  #pins: boolean
  /** Whether the client may see data that the replicas do not have yet. */
  #showsData = false
  /** Whether it has a read that needs the primary, although it returns rows that replicas have too, and gives no token. */
  #showsReplicatedRows = false

  constructor(request: Request, why: Fallback, client: Client, primary: ServerConnection) {
    this.#request = request
    this.#why = why
    this.#client = client
    this.#primary = primary

    const { context, state } = client
    this.#skipsWait = state.settings !== undefined && /^(off|false|no|0)$/.test(state.lastValue(COMMIT_WAIT))
    this.#guarantee = requestedGuarantee(client) === 'latest' ? 'latest' : context.guarantee
    this.#isCutBySize = why.reason === 'not-understood' && isCutBySize(request)
    this.#isCounted = why.isCounted === true
    this.#pins = why.writes === true || leavesPortal(request)
  }

  note(): void {
    const { bookmarks, state, transaction } = this.#client
    const why = this.#why
    if (why.writes) state.leave('anything')
    this.#primary.onQuiet = this.#client.primaryReadTime.end

    for (const step of this.#request) {
      const { type, shape = UNKNOWN } = step
      if (type === FRONT.execute) state.resets = shape.resets
      if (startsStatement(step)) this.#noteStep(step, shape)
    }

    if (this.#showsData) bookmarks.expectPrimary(why.reason, why.isCounted === true)
    if (this.#showsData && this.#showsReplicatedRows) bookmarks.expectReplicatedRows()
    if (this.#pins) transaction.leave()
  }

  /** Notes a step that runs an SQL text, which may have several statements. */
  #noteStep(step: WireStep, shape: Shape): void {
    const { context, state } = this.#client
    state.noteText(shape)
    if (shape.text === undefined || this.#why.writes) state.suspectTemporary()
    this.#pins ||= shape.pins

    let writes = shape.writes || this.#why.writes === true
    step.countsAsWrite = writes && shape.longRead === undefined
    if (shape.longRead !== undefined) {
      this.#client.primaryReadTime.noteSent(this.#countNewRead(shape.longRead))
      logLongRead(context.database.executor)
    }

    for (const text of shape.statements) {
      const isHeld = this.#noteStatement(step, text)
      writes ||= isHeld
    }
    if (step.type === FRONT.query) state.resets = shape.resets

    if (writes) step.write = this.#skipsWait ? 'skips-wait' : 'waits'
    if (step.write === 'waits') context.database.executor.context.onUnheldWrite?.()
    this.#showsData ||= writes

    this.#noteToken(step, shape)
  }

  /** Returns whether commit wait holds the statement. */
  #noteStatement(step: WireStep, text: string): boolean {
    const { state } = this.#client
    const classified = state.classify(text)
    const { kind, sets, takesSnapshot, declaresCursor } = classified.statement
    state.noteStatement(text, classified)

    // A SET does not pin: the transaction stays open on the primary, so it keeps the setting.
    const isSet = kind === 'session' && sets.length > 0
    const pins = !isSet && pinsTransaction(classified)
    this.#pins ||= pins
    this.#showsData ||= takesSnapshot && !touchesNoData(classified.statement) && !readsNoTable(classified)

    const query = declaresCursor && !state.mayHaveTemporary ? plainCursorQuery(text, this.#client) : undefined
    const isUnreplicatedJoin = this.#why.reason === 'primary-only' && onlyReads(classified) && classified.showsReplicatedRows
    this.#showsReplicatedRows ||= query !== undefined || isUnreplicatedJoin === true
    const sent = { path: 'proxy', pins: query === undefined ? pins : pinsTransaction(query) } as const
    const { recordsPosition, isHeld, countsWrite } = consequencesOf(query ?? classified, sent)
    if (recordsPosition && !isHeld) step.write = 'skips-wait'
    step.countsAsWrite ||= countsWrite
    if (isHeld && mayCreateTemporary(classified)) state.suspectTemporary()

    const isRead = countsAsRead(classified)
    if (isRead) this.#warnOfLostOffload(classified)
    this.#client.primaryReadTime.noteSent(isRead ? this.#countRead(text.trim()) : undefined)
    return isHeld
  }

  #warnOfLostOffload({ statement, standby, readsSettings, wasPlain }: Classified): void {
    const { database } = this.#client.context
    const readsUnknownSetting = this.#why === COMPUTED_NAME && readsSettings === 'any' && !wasPlain

    if (statement.isSkimmed) logLongRead(database.executor)
    if (this.#isCutBySize && standby) database.log.once('cut-by-size', CUT_BY_SIZE_WARNING)
    if (readsUnknownSetting) database.log.once('unknown-settings', UNKNOWN_SETTINGS_WARNING)
  }

  #countRead(text: string): Listed {
    const listed = this.#isCounted ? this.#client.onPrimary.add(text, this.#why.reason) : this.#countNewRead(text)
    this.#isCounted = false
    return listed
  }

  #countNewRead(text: string): Listed {
    const { context, onPrimary } = this.#client
    return countPrimaryRead(context.database.cluster, this.#primary.node, this.#why.reason, text, onPrimary, this.#guarantee)
  }

  /** Follows a change of the token that the primary runs: a SET among other statements, or RESET ALL. */
  #noteToken(step: WireStep, { token, misuses }: Shape): void {
    const { context, tokens, output } = this.#client
    if (token === undefined || misuses !== undefined || !context.hasSecret) return

    tokens.set(tokensOf(step))
    const report = this.#primary.isInMessage ? undefined : tokens.report()
    if (report !== undefined) output.write(report)
  }
}

/** With `pg_temp` first in the search path, any CREATE makes a temporary object. */
function mayCreateTemporary({ statement, leaves, isPending }: Classified): boolean {
  return leaves === 'anything' || isPending === true || statement.changesCatalog
}

export function countsAsRead({ statement }: Classified): boolean {
  const { kind, sets, takesSnapshot, relations, declaresCursor } = statement
  const onlySets = sets.length > 0 && relations.length === 0
  return (kind === 'read' || declaresCursor) && takesSnapshot && !onlySets
}
