/** Finds the steps of a request that only prepare, describe or close statements, and says who may answer them. */
import { WireStep } from '../../backend/wire/step.ts'
import { FRONT, STATUS, SYNC } from '../../wire/index.ts'
import type { Client } from '../state/client.ts'
import type { Request } from '../state/request-reader.ts'

const isEnd = ({ type }: WireStep) => type === FRONT.sync || type === FRONT.flush
const isAboutStatement = ({ type, name }: WireStep) => name !== undefined && type !== FRONT.bind && type !== FRONT.query

/** Whether the request runs nothing, and the client waits for its answer. */
export const onlyPrepares = (request: Request): boolean =>
  request.every((step, at) => (at === request.length - 1 ? isEnd(step) : isAboutStatement(step)))

/**
 * How many leading steps only prepare, and can be a request of their own. A driver that names a statement and runs it in
 * one request keeps it for long, so the primary prepares it. If the rest will run there anyway, it goes along.
 */
export function preparingSteps(request: Request, { servers, state, statements, status }: Client, canMove: boolean): number {
  if (servers.primary!.isPooled && !request.every(step => isEnd(step) || step.shape?.isOwn)) return 0
  // The description of an EXECUTE is that of the statement which it names.
  if (status === STATUS.failed || (statements.usesSql && statements.isAhead)) return 0
  if (onlyPrepares(request)) return request.length
  const length = request.findIndex(step => !isAboutStatement(step))
  const parse = request.find((step, at) => at < length && step.type === FRONT.parse && step.name !== '')
  if (parse === undefined || request.at(-1)!.type !== FRONT.sync) return 0
  const { standby, isPending } = state.classify(parse.shape!.text)
  return parse.shape!.tag !== undefined || (canMove && (standby || (isPending && !parse.shape!.writes))) ? length : 0
}

/** For a request that only prepares: whether it only closes statements of the protocol. That cannot fail. */
export const onlyCloses = (request: Request, { statements }: Client): boolean =>
  request.length > 1 && request.every(step => isEnd(step) || (step.type === FRONT.close && statements.get(step.name!)))

/**
 * For a request that only prepares: whether the primary can do without it. Once a transaction has work there, a copy
 * that fails would abort the transaction. And only the primary knows the names that PREPARE has taken.
 */
export function mayPrepareAway(request: Request, { servers, statements, transaction }: Client): boolean {
  if (!transaction.hasNoWorkOn(servers.primary!) || statements.usesSql || !request.some(({ shape }) => shape)) return false
  return !request.some(({ type, name }) => type === FRONT.parse && name && statements.get(name))
}

/** asyncpg and postgres.js describe a statement with Flush. Without a Sync, its Bind would have to follow it to that server. */
export function withSync(steps: Request): Request {
  const { type } = steps.at(-1)!
  return type === FRONT.sync ? steps : [...(type === FRONT.flush ? steps.slice(0, -1) : steps), WireStep.hidden(SYNC)]
}
