/**
 * Refuses a driver that lacks a member on which this folder relies. Most of them are private, so any release of `pg` may
 * rename one. Tidemark would then not fail, but go wrong in silence:
 *
 * - It writes messages of the protocol itself. Without a hook that it overrides, a write could get a position in front of
 *   its commit, or no answer at all.
 * - Without `getTransactionStatus`, it would not notice a transaction that a caller has left open. The next caller's
 *   write would be acknowledged, and never committed.
 */
import { ConfigurationError } from '../../../core/support/errors.js'

/** The members by their owner. `readyForQuery` is missing: it exists only after an answer. */
const MEMBERS = {
  Client: 'getTransactionStatus pipeline processID secretKey connection connectionParameters unref',
  Connection: `stream parsedStatements submittedNamedStatements close parse bind describe execute sync cancel requestSsl
    _ending`,
  Query: `submit requiresPreparation queryMode handleRowDescription handleDataRow handleCommandComplete handleEmptyQuery
    handleReadyForQuery handleError`,
}

interface ClientClass {
  new (config: object): { readonly connection?: object }
  readonly Query?: new (text: string) => { readonly handleDataRow?: unknown }
}

/** Throws {@link ConfigurationError} for a class of clients that lacks a member, and names it. `whose` completes the message. */
export function checkDriver(Client: unknown, whose: string): void {
  const { Query } = (Client ?? {}) as Partial<ClientClass>
  // A function that makes clients shows nothing before it is called.
  if (Query === undefined) return
  const query = new Query('')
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
  if (missing.length === 0) return
  throw new ConfigurationError(
    `${whose} uses a pg that is too old or too new: it lacks ${missing.join(', ')}, so acknowledged writes could be lost. If it is old, run: npm install pg@latest. "npm ls pg" shows older copies. Otherwise update Tidemark`,
  )
}

/** A client that never connects. Only the driver's own constructor runs: that of an application may open something. */
function sampleOf(Client: ClientClass): InstanceType<ClientClass> {
  let OfDriver = Client
  while (Object.getPrototypeOf(OfDriver).Query !== undefined) OfDriver = Object.getPrototypeOf(OfDriver)
  return Reflect.construct(OfDriver, [{ ssl: true }], Client)
}
