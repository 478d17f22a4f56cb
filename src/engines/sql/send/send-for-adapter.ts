/** Applies the rule of `lone-state.ts` to the adapters, whose ORMs check out a client for a single text. */
import type { Executor } from '../../../database/executor.ts'
import type { StatementRunner } from './statement-runner.ts'

type LoneRule = Pick<StatementRunner<never>, 'isLone' | 'sendLone' | 'loneRefusal'>

/** An adapter has only the public database, which does not show its statements. */
const byExecutor = new WeakMap<object, LoneRule>()
/** An ORM may hold the pool's only connection while its SET is tried on another. */
const TRIAL_MS = 10_000

export function offerToAdapters(executor: object, statements: LoneRule): void {
  byExecutor.set(executor, statements)
}

/** `pool`: the one that the client is from. With `either`, it is not known where the text could be tried. */
export function sendForAdapter<R>(
  executor: Pick<Executor<never, never>, 'cluster'>,
  text: string,
  send: () => Promise<R>,
  pool: 'write' | 'read' | 'either',
): Promise<R> {
  const statements = byExecutor.get(executor)
  if (!statements?.isLone(text)) return send()
  if (pool === 'either' && executor.cluster.differing.hasReadPool) return Promise.reject(statements.loneRefusal(text))

  const signal = AbortSignal.timeout(TRIAL_MS)
  const asRefusal = (error: unknown) => Promise.reject(error === signal.reason ? statements.loneRefusal(text) : error)
  return statements.sendLone(text, { signal, side: pool === 'read' ? 'replica' : undefined }, send).catch(asRefusal)
}
