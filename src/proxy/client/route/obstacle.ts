/** Decides whether a replica may run a request. Whatever is not understood runs on the primary. */
import { PRIMARY_REASONS, type PrimaryReason } from '../../../core/events/primary-reason.ts'
import type { Classified } from '../../../engines/postgres/statement/classified.ts'
import type { WireStep } from '../../backend/wire/step.ts'
import type { Shape } from '../../sql/shape.ts'
import { FRONT } from '../../wire/index.ts'
import type { Client } from '../state/client.ts'
import { meansTheSame } from '../state/prepared-statements.ts'
import type { Request } from '../state/request-reader.ts'
import { awaitsSettings, plainCursorQuery } from './plain-cursor.ts'
import { mayPrepareAway, onlyPrepares } from './preparation.ts'
import { readsAsWrite } from './read-scope.ts'

/** Why the primary runs a request. */
export interface Obstacle {
  readonly reason: PrimaryReason
  /** For `SHOW tidemark.last`. */
  readonly words: string
}

/** A replica may run the request. */
export interface ToReplica {
  readonly kind: 'replica'
  /** The settings that the request reads by name. */
  readonly settings: readonly string[]
}

/** Only the primary may run the request. */
export interface ToPrimary extends Obstacle {
  readonly kind: 'primary'
}

/** The obstacle may disappear after a wait for the catalog. If the request does not wait, the primary runs it. */
export interface Pending extends Obstacle {
  readonly kind: 'pending'
}

export type Destination = ToReplica | Pending | ToPrimary

export function because(reason: PrimaryReason, words: string = PRIMARY_REASONS[reason]): ToPrimary {
  return { kind: 'primary', reason, words }
}

/** Most reads name no setting, and share this result. */
const TO_REPLICA: ToReplica = { kind: 'replica', settings: [] }
const NOT_UNDERSTOOD = because('not-understood', 'it was not understood')
const OPEN_PORTAL = because('not-understood', 'its portal may stay open')
const CATALOG_PENDING: Pending = { kind: 'pending', reason: 'catalog-pending', words: 'its names are being looked up' }
/** Also the result while the catalog is not certain, because any table may have got a policy. */
export const COMPUTED_NAME: Pending = {
  kind: 'pending',
  reason: 'connection-state',
  words: 'it may read a setting whose name is not known',
}

/**
 * A read that can show no table has nothing to wait for, and as a rule costs the primary no more than a position
 * query. Most are pings, which are meant to check the connection that takes the writes.
 */
export const readsNoTable = ({ statement, reachesCode }: Classified): boolean => statement.relations.length === 0 && !reachesCode

/** While `state.settings` is not known, the result `replica` is provisional. */
export function chooseDestination(request: Request, client: Client): Destination {
  const prepares = onlyPrepares(request)
  const obstacle = connectionObstacle(client) ?? framingObstacle(request, prepares, client)
  if (obstacle !== undefined) return obstacle

  const destination = checkSteps(request, prepares, client)
  if (destination.kind !== 'replica') return destination

  return sessionObstacle(client) ?? destination
}

function connectionObstacle({ context, servers }: Client): ToPrimary | undefined {
  if (context.connector.isUnchecked(servers.primary!))
    return because('connection-state', 'its database user lacks permission to check a connection')
  if (servers.primary!.isPooled) return because('connection-state', 'it is behind a pooler')
  return undefined
}

/** `prepares`, here and below: the request only prepares statements, and runs none. */
function framingObstacle(request: Request, prepares: boolean, client: Client): ToPrimary | undefined {
  if (prepares) return mayPrepareAway(request, client) ? undefined : NOT_UNDERSTOOD
  if (!isWhole(request)) return because('not-understood', 'the request did not end with Sync')
  return undefined
}

/** Returns the first obstacle in the steps, or else the settings that they read by name. */
function checkSteps(request: Request, prepares: boolean, client: Client): Destination {
  const { state, transaction } = client
  const names: string[] = []
  let readsTable = false

  for (const step of request) {
    const { type, shape } = step
    if (type === FRONT.sync || type === FRONT.flush || type === FRONT.close) continue
    if (shape === undefined) return NOT_UNDERSTOOD

    const inProtocol = protocolObstacle(step, request, prepares, client)
    if (inProtocol !== undefined) return inProtocol
    if ((type === FRONT.describe && !prepares) || type === FRONT.execute) continue

    const classified = state.classify(shape.text)
    const inStatement = statementObstacle(shape, classified) ?? contextObstacle(step, shape, classified, client)
    if (inStatement !== undefined)
      return awaitsCheck(shape, classified, client) ? { ...inStatement, kind: 'pending' } : inStatement

    const { readsSettings } = classified
    if (readsSettings !== 'any' && !state.need(readsSettings)) return COMPUTED_NAME
    names.push(...settingsReadBy(classified, client))
    readsTable ||= !readsNoTable(classified)
  }

  if (!runsAllPortals(request)) return OPEN_PORTAL
  // A ping would make a deferred transaction begin on the primary.
  if (!readsTable && transaction.phase !== 'deferred') return because('no-table')
  return names.length === 0 ? TO_REPLICA : { kind: 'replica', settings: names }
}

/** A cursor waits for the checks of the catalog and of the session as its query would. Otherwise its client would get a token. */
function awaitsCheck(shape: Shape, { statement }: Classified, client: Client): boolean {
  if (!statement.declaresCursor) return false
  const [text] = shape.statements
  return plainCursorQuery(text, client)?.wasPlain === true || awaitsSettings(text, client)
}

function settingsReadBy({ readsSettings }: Classified, { state }: Client): Iterable<string> {
  return readsSettings === 'any' ? (state.settings?.values.keys() ?? []) : readsSettings
}

/** An obstacle in how the step uses prepared statements and portals. */
function protocolObstacle(step: WireStep, request: Request, prepares: boolean, client: Client): ToPrimary | undefined {
  const { state, transaction } = client
  const { type, name, portal } = step

  if (type === FRONT.parse && name && !prepares) return NOT_UNDERSTOOD
  if (transaction.canMove && (portal || (step.isPartial && step !== request.at(-2)))) return OPEN_PORTAL
  if (prepares && !meansTheSame(step.prepared!, state.dialect)) return NOT_UNDERSTOOD
  return undefined
}

/** An obstacle in the statement itself. */
function statementObstacle(shape: Shape, { standby, isPending, statement, reason }: Classified): Pending | ToPrimary | undefined {
  if (shape.identifiesServer) return because('primary-only', 'it asks about the server')
  if (isPending) return CATALOG_PENDING
  if (standby) return undefined

  if (!reason) return NOT_UNDERSTOOD
  if (statement.hint === 'primary') return because('requested', reason)
  if (statement.kind === 'unknown' || statement.isSkimmed) return because('not-understood', reason)
  return because('primary-only', reason)
}

/** Why a statement that a replica could run needs the primary in this session or transaction. */
function contextObstacle(
  { type, prepared }: WireStep,
  shape: Shape,
  classified: Classified,
  client: Client,
): Pending | ToPrimary | undefined {
  const { state, transaction } = client
  const { statement, readsSettings, forced } = classified

  if (statement.hint !== 'replica' && readsAsWrite(client)) return because('may-write')
  // With a hint, the author is responsible for code that is not understood.
  if (readsSettings === 'any' && (!forced || state.hasUnlisted)) return COMPUTED_NAME
  if (shape.usesRandom && state.hasUnlisted) return because('connection-state', 'code on the primary may have set the seed')
  if (transaction.canMove && classified.dependsOnTransaction) return because('transaction', 'it may depend on its transaction')
  if (type === FRONT.bind && prepared?.isDescribed && !meansTheSame(prepared, state.dialect))
    return because('connection-state', 'its literals could mean something else now than when it was prepared')
  return undefined
}

/** An obstacle to every read of the session. There is none while its settings are not known. */
function sessionObstacle(client: Client): ToPrimary | undefined {
  const { state, transaction } = client
  const { settings } = state
  if (settings === undefined) return undefined

  if (settings.hasTemporary) return because('connection-state', 'the connection has a temporary table')
  if (transaction.canMove && hasTimeLimit(client)) return because('transaction', 'its transaction has a transaction_timeout')

  const isFit = transaction.canMove ? settings.isolation.startsWith('read ') : settings.isolation !== 'serializable'
  return isFit ? undefined : because('isolation', `the isolation level is ${settings.isolation}`)
}

/** Only the primary can end a transaction by `transaction_timeout`, and only if it runs there. */
export const hasTimeLimit = ({ state }: Client): boolean => !/^0?$/.test(state.lastValue('transaction_timeout'))

function isWhole(request: Request): boolean {
  const { type } = request.at(-1)!
  return type === FRONT.sync || (type === FRONT.query && request.length === 1)
}

function runsAllPortals(request: Request): boolean {
  let open = 0
  for (const { type } of request) open += Number(type === FRONT.bind) - Number(type === FRONT.execute)
  return open === 0 && (request.some(({ type }) => type === FRONT.execute || type === FRONT.query) || onlyPrepares(request))
}

/** Whether the client may go on with a portal of the request, after the primary has run it. */
export function leavesPortal(request: Request): boolean {
  const isOpen = ({ portal, isPartial, shape }: WireStep) => Boolean(portal) || (isPartial && shape?.hasRows !== false)
  return !isWhole(request) || !runsAllPortals(request) || request.some(isOpen)
}

/** The only tables that the request may show. `undefined`: any. */
export function tablesOf(request: Request, { state }: Client): readonly string[] | undefined {
  const tables: string[] = []
  for (const { shape } of request) {
    const scopes = shape === undefined ? [] : state.classify(shape.text).scopes
    if (scopes === undefined) return undefined
    tables.push(...scopes)
  }
  return tables
}
