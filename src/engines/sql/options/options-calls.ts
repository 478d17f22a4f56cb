/** Runs the functions of one database's `withOptions()`, and finds the call that a statement belongs to. */
import { AsyncLocalStorage } from 'node:async_hooks'
import type { Executor } from '../../../database/executor.ts'
import type { Session } from '../../../modes/sessions/session/session.ts'
import { COMMITTED } from '../../../modes/strategies/policy-terms.ts'
import { OptionsCall } from './options-call.ts'
import type { Defaults, RoutingOptions } from './routing-options.ts'

type Context = Pick<Executor['context'], 'cluster' | 'ladder' | 'configuredLadder' | 'writePolicy' | 'log'>

const OTHER_SESSION =
  'withOptions() does not apply to a statement that its function sent through another session or db.eventual. ' +
  "Call withOptions() inside that session's run(), or pass the options to query(). This is logged once"

export class OptionsCalls {
  /** Node tracks a storage only from its first `run`, so an application that never calls `withOptions()` pays nothing. */
  readonly storage = new AsyncLocalStorage<OptionsCall>()
  readonly #context: () => Context

  constructor(context: () => Context) {
    this.#context = context
  }

  /** Runs `work` with `options`, until it has returned or its promise has settled. */
  run<R>(options: RoutingOptions, work: () => R, session: Session, { replacesPrimary = false } = {}): R {
    const enclosing = this.storage.getStore()
    const outer = enclosing?.appliesTo(session) ? enclosing : undefined
    const call = new OptionsCall(options, { session, outer, replacesPrimary, defaults: this.#defaultsOf(session) })
    if (call.options.guarantee === 'read-your-writes') session.needs.hasOptedIn = true

    let result: R | undefined
    try {
      result = this.storage.run(call, work)
      if (!(result instanceof Promise)) call.noteNoPromise()
      return result instanceof Promise ? (result.finally(() => call.end()) as R) : result
    } finally {
      if (!(result instanceof Promise)) call.end()
    }
  }

  /** The call that applies to a statement which `session` sends now. */
  find(session: Session): OptionsCall | undefined {
    const call = this.storage.getStore()
    if (call === undefined || call.appliesTo(session)) return call

    // Nobody expects the options to reach Tidemark's own statements, or those of another HTTP request.
    if (!session.quiet && session.needs.request === undefined) this.noteUnaffected()
    return undefined
  }

  /** To be called for a statement that cannot get the options of the function that may have sent it. */
  noteUnaffected(): void {
    if (this.storage.getStore()?.isRunning) this.#context().log.once('options-of-other-session', OTHER_SESSION)
  }

  #defaultsOf(session: Session): Defaults {
    const { cluster, configuredLadder, ladder, writePolicy } = this.#context()
    return {
      ladder: session.ladder ?? configuredLadder ?? ladder,
      writePolicy: session.writePolicy ?? writePolicy ?? COMMITTED,
      nodeCount: cluster.nodes.length,
    }
  }
}
