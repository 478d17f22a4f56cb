/** Decides whether a replica may run a request. Whatever is not understood runs on the primary. */
import { FRONT } from '../wire/index.js'
import type { Client } from './replica-read.js'
import type { Request } from './request-reader.js'
import { readsNoTable } from './session-state.js'

/** Why the primary must run the request, in words for `SHOW tidemark.last`. `undefined`: a replica may. */
export function obstacleTo(request: Request, { state, statements, transaction, servers }: Client): string | undefined {
  if (servers.primary?.isPooled) return 'a pooler stands before it'
  const last = request.at(-1)!
  if (last.type !== FRONT.sync && (last.type !== FRONT.query || request.length > 1)) return 'the request did not end with Sync'
  let binds = 0
  let runs = 0
  let readsTable = false
  for (const step of request) {
    const { type, shape, name, portal } = step
    if (type === FRONT.sync || type === FRONT.close) continue
    if (shape === undefined || (type === FRONT.parse && name && statements.get(name))) return 'it was not understood'
    if (transaction.isOpen && (portal || (step.isPartial && step !== request.at(-2)))) return 'its portal may stay open'
    binds += Number(type === FRONT.bind)
    runs += Number(type === FRONT.execute)
    if (type === FRONT.describe || type === FRONT.execute) continue
    if (shape.asksForServer) return 'it asks about the server'
    const classified = state.classify(shape.text)
    if (!classified.standby)
      return classified.isPending ? 'its names are being looked up' : classified.reason || 'it was not understood'
    readsTable ||= !readsNoTable(classified)
    // A view or a function may call `now()`, or make a setting for the transaction.
    if (transaction.isOpen && (shape.needsTransaction || classified.reachesCode)) return 'it may depend on its transaction'
    const obstacle = state.mustAsk ? undefined : state.obstacleFor(shape, classified)
    if (obstacle !== undefined) return obstacle
  }
  if (last.type === FRONT.sync && (runs === 0 || runs !== binds)) return 'its portal may stay open'
  // In a deferred transaction, a ping would take the later reads along.
  if (!readsTable && !transaction.isOpen) return 'it reads no table'
  if (state.mustAsk) return undefined
  const { isolation } = state.settings
  const isFit = transaction.isOpen ? isolation.startsWith('read ') : isolation !== 'serializable'
  return isFit ? undefined : `the isolation level is ${isolation}`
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
