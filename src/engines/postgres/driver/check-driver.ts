/**
 * Refuses a driver that lacks a member on which this folder relies. Most of them are private, so any release of `pg` may
 * rename one. Tidemark would then not fail, but go wrong in silence:
 *
 * - It writes messages of the protocol itself. Without a hook that it overrides, a write could get a position in front of
 *   its commit, or no answer at all.
 * - Without `getTransactionStatus`, it would not notice a transaction that a caller has left open. The next caller's
 *   write would be acknowledged, and never committed.
 */
import { ConfigurationError } from '../../../core/support/errors.ts'

/** The members by their owner. `readyForQuery` is missing: it exists only after an answer. */
const MEMBERS = {
  Client: `getTransactionStatus pipeline processID secretKey connection connectionParameters unref _queryQueue _pulseQueryQueue
    _getActiveQuery _errorAllQueries`,
  Connection: `stream parsedStatements submittedNamedStatements close parse bind describe execute sync cancel requestSsl
    _ending`,
  Query: `submit requiresPreparation queryMode handleRowDescription handleDataRow handleCommandComplete handleEmptyQuery
    handleReadyForQuery handleError`,
}

interface ClientClass {
  new (config: object): { readonly connection?: object }
  readonly Query?: new (config: object, values: unknown[]) => { readonly handleDataRow?: unknown }
}

/** Throws {@link ConfigurationError} for a class of clients that lacks a member, and names it. `whose` completes the message. */
export function checkDriver(Client: unknown, whose: string): void {
  const { Query } = (Client ?? {}) as Partial<ClientClass>
  // A function that makes clients shows nothing before it is called.
  if (Query === undefined) return

  const config = { text: '' }
  const query = new Query(config, [])
  if (query.handleDataRow === undefined && '_arrayMode' in query) {
    throw new ConfigurationError(
      `${whose} uses pg-native, and Tidemark needs the JavaScript client of pg. Use pg.Pool in place of pg.native.Pool, and unset NODE_PG_FORCE_NATIVE`,
    )
  }

  const client = sampleOf(Client as ClientClass)
  const samples = { Client: client, Connection: client.connection, Query: query }
  const missing = Object.entries(samples).flatMap(([owner, sample = {}]) =>
    MEMBERS[owner as keyof typeof MEMBERS]
      .split(/\s+/)
      .filter(name => !Object.hasOwn(sample, name) && Reflect.get(sample, name) === undefined)
      .map(name => `${owner}.${name}`),
  )

  // 8.23.0 has all members. But it leaves one call's values and callback in the caller's object, for the next call.
  if ('values' in config) missing.push("a copy of each query's options")
  if (missing.length === 0) return

  throw new ConfigurationError(
    `${whose} uses a pg that is too old or too new: it lacks ${missing.join(', ')}, so acknowledged writes could be lost. tidemark/postgres needs pg 8.23.1 or newer: npm install pg@latest. "npm ls pg" shows older copies. If it is newer, update Tidemark. To keep this pg, use startProxy() of tidemark/proxy`,
  )
}

/** A client that never connects. Only the driver's own constructor runs: that of an application may open something. */
function sampleOf(Client: ClientClass): InstanceType<ClientClass> {
  let OfDriver = Client
  while (Object.getPrototypeOf(OfDriver).Query !== undefined) OfDriver = Object.getPrototypeOf(OfDriver)
  return Reflect.construct(OfDriver, [{ ssl: true }], Client)
}
