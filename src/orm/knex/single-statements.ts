/**
 * Decides when Knex's runner gets a deferred client (`engines/postgres/pool/deferred-client.ts`): it is about to send one read
 * or write, and only Knex's own code will see the connection. Libraries for tenants and row-level security patch the methods below, before
 * or after `attach()`, and may use any member of the driver's client.
 */
import { haveSameItems } from '../../core/support/same-items.ts'
import { isDefinedIn, ownersOf } from '../attach/hooks/original-methods.ts'
import type { KnexClient, KnexRunner } from './internals.ts'

const CLIENT_METHODS = ['acquireConnection', '_query']
/** The adapter overrides these itself. */
const EXTENDED_METHODS = ['runner', 'query', 'releaseConnection'] as const
const RUNNER_METHODS = ['run', 'ensureConnection', 'query']

const SINGLE_METHODS = new Set<unknown>(['select', 'first', 'pluck', 'insert', 'update', 'del'])
/** Only a guess. The deferred client classifies the statement. */
const SINGLE_TEXT = /^\s*(?:select|with|insert|update|delete)\b/i

/** Whether each function that was found as a method is Knex's own. */
const verdicts = new WeakMap<object, boolean>()

/** Returns the test for a new runner. `extended` is the prototype of the adapter's subclass, which nobody has patched yet. */
export function singleStatementTest(extended: KnexClient): (runner: KnexRunner) => boolean {
  const dialect: KnexClient = Object.getPrototypeOf(extended)
  const own = { runner: extended.runner, query: extended.query, releaseConnection: extended.releaseConnection }

  const hasNoPatch = (runner: KnexRunner) =>
    CLIENT_METHODS.every(name => isUnpatched(runner.client, name)) &&
    EXTENDED_METHODS.every(name => runner.client[name] === own[name] && isUnpatched(dialect, name)) &&
    RUNNER_METHODS.every(name => isUnpatched(runner, name))

  // Nothing announces a patch, so each statement compares its methods with the last ones that had none.
  let originals: readonly unknown[] = []
  return runner => {
    if (!isSingleStatement(runner)) return false

    const methods = methodsOf(runner, dialect)
    if (haveSameItems(methods, originals)) return true
    if (!hasNoPatch(runner)) return false

    originals = methods
    return true
  }
}

/** The methods of the three lists above. Reading them by a variable name would be much slower. */
function methodsOf({ client, run, ensureConnection, query }: KnexRunner, dialect: KnexClient): unknown[] {
  return [
    client.acquireConnection,
    client._query,
    client.runner,
    client.query,
    client.releaseConnection,
    dialect.runner,
    dialect.query,
    dialect.releaseConnection,
    run,
    ensureConnection,
    query,
  ]
}

function isSingleStatement({ client, builder }: KnexRunner): boolean {
  if (client.transacting || !builder || builder._connection || builder._timeout) return false
  return builder.isRawInstance ? SINGLE_TEXT.test(String(builder.sql)) : SINGLE_METHODS.has(builder._method)
}

function isUnpatched(object: object, name: string): boolean {
  const method = Reflect.get(object, name)
  if (typeof method !== 'function') return false

  let verdict = verdicts.get(method)
  if (verdict === undefined) {
    verdict = isDefinedIn(ownersOf(object, name).slice(-1), method)
    verdicts.set(method, verdict)
  }
  return verdict
}
