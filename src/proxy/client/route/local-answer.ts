/** Answers a statement in the server's place. */
import type { WireStep } from '../../backend/wire/step.ts'
import { COLUMNS, REASONS, TOKEN, TOTALS, tokensIn } from '../../sql/own-settings.ts'
import type { Shape } from '../../sql/shape.ts'
import * as wire from '../../wire/index.ts'
import { BACK, FRONT, STATUS } from '../../wire/index.ts'
import type { Client } from '../state/client.ts'
import type { Request } from '../state/request-reader.ts'
import { hasTimeLimit } from './obstacle.ts'
import { reasonsOf, totalsOf } from './totals.ts'

/** What a statement gives. */
export type Result = { readonly tag: string; readonly rows?: readonly (readonly string[])[] } | { readonly error: Buffer }

const failure = (code: string, message: string, hint: string): Result => ({
  error: wire.errorResponse({ severity: 'ERROR', code, message, hint }),
})
const NO_SECRET = failure('55000', `${TOKEN} needs a secret`, 'Start every proxy with the same TIDEMARK_PROXY_SECRET.')
const NOT_COMMITTED = failure('25001', `${TOKEN} cannot be shown in a transaction that has written`, 'Show it after COMMIT.')

/**
 * Finds the first statement of a request, if the proxy may know its answer. Returns the number of its steps: JDBC sends
 * BEGIN and the first read with one Sync. Steps that close other statements may come first.
 */
export function leadingStatement(request: Request): { shape: Shape; length: number } | undefined {
  let shape: Shape | undefined
  for (let at = 0; at < request.length; at++) {
    const step = request[at]!
    const { type, name, portal } = step
    if (type === FRONT.close && shape === undefined) continue
    shape ??= step.shape
    if (shape?.tag === undefined || step.shape !== shape || portal || (type === FRONT.parse && name)) return undefined
    if (type === FRONT.query || type === FRONT.execute) return { shape, length: at + 1 }
  }
  return undefined
}

/** Runs the statement of `step`, if the proxy can do that alone. `last`: the value of `tidemark.last`. */
export function runLocally(step: WireStep, client: Client, last: () => string): Result | Promise<Result> | undefined {
  const { context, transaction, servers, status } = client
  const { tag = '', text, shows, token, modes, isOwn } = step.shape!
  if (servers.primary!.isPooled && !isOwn) return undefined

  if (tag === 'COMMIT' || tag === 'ROLLBACK') {
    if (status === STATUS.idle || !transaction.endLocally(servers.primary!)) return undefined
    client.state.onIdle()
    return { tag: status === STATUS.failed ? 'ROLLBACK' : tag }
  }
  if (status === STATUS.failed) return undefined

  if (tag === 'EMPTY') return step.type === FRONT.query && mayAnswerPing(client) ? { tag } : undefined
  if (tag === 'DEALLOCATE') return deallocate(step.shape!.deallocates[0]!, client)
  if (shows === TOKEN || token !== undefined) return runForToken(step, client)
  if (shows === REASONS) return { tag, rows: reasonsOf(client.onPrimary, context.database.stats().reads) }
  if (shows === TOTALS) return { tag, rows: totalsOf(context.database.stats().reads) }
  if (tag === 'SHOW') return { tag, rows: [[last()]] }
  if (tag === 'SET') return transaction.addModes(modes!) ? { tag } : undefined
  if (!context.deferBegin || status !== STATUS.idle || hasTimeLimit(client)) return undefined

  transaction.begin(text!, modes!)
  return { tag }
}

/**
 * Pools check a connection with an empty query, often before each page. A session that may hold locks asks whether it still
 * has them, and only the primary can say that. It also gets the extended protocol's form, whose portal may be used again.
 */
function mayAnswerPing({ heartbeat, servers, state, transaction }: Client): boolean {
  return transaction.hasNoWorkOn(servers.primary!) && heartbeat.isAlive && !state.hasUnlisted
}

/** A transaction that has work on the primary sees the statement itself, if the primary can run it. */
function deallocate(name: string, { statements, servers, transaction }: Client): Result | undefined {
  const primary = servers.primary!
  const isForPrimary = !transaction.hasNoWorkOn(primary) && primary.expected.prepared.has(name)
  if (statements.get(name) === undefined || isForPrimary) return undefined
  statements.forget(name)
  return { tag: 'DEALLOCATE' }
}

function runForToken(step: WireStep, { context, tokens, gate, servers }: Client): Result | Promise<Result> {
  const { tag = '' } = step.shape!
  const given = tokensOf(step)
  if (!context.hasSecret && (tag === 'SHOW' || given.length > 0)) return NO_SECRET
  if (tag !== 'SHOW') {
    tokens.set(given)
    return { tag }
  }
  return gate.write === undefined ? tokens.show(servers.primary!).then(value => ({ tag, rows: [[value]] })) : NOT_COMMITTED
}

/** The tokens that the statement of `step` sets. */
export function tokensOf({ shape, prepared, bytes }: WireStep): string[] {
  if (shape!.token !== 'set') return []
  return tokensIn(prepared === undefined ? wire.readQuery(bytes) : wire.readParse(prepared.bytes).text)
}

const NO_PARAMETERS = wire.message(BACK.parameterDescription, wire.int16(0))
const EMPTY_QUERY = wire.message(BACK.emptyQuery)
const PLAIN = new Map([
  [FRONT.parse, wire.message(BACK.parseComplete)],
  [FRONT.bind, wire.message(BACK.bindComplete)],
  [FRONT.close, wire.message(BACK.closeComplete)],
])

/** The answer to a step, without ReadyForQuery. */
export function answerTo({ type, name, shape }: WireStep, result: Result): Buffer[] {
  const plain = PLAIN.get(type)
  if (plain !== undefined) return [plain]
  const columns = shape!.shows && wire.rowDescription(COLUMNS[shape!.shows])
  if (type === FRONT.describe) return [...(name === undefined ? [] : [NO_PARAMETERS]), columns ?? wire.message(BACK.noData)]
  if ('error' in result) return []
  if (result.tag === 'EMPTY') return [EMPTY_QUERY]
  const rows = result.rows?.map(row => wire.dataRow(row.map(wire.wireText))) ?? []
  return [...(type === FRONT.query && columns ? [columns] : []), ...rows, wire.commandComplete(result.tag)]
}
