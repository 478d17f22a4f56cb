/** Whose work the present asynchronous context is: a session's, that of `background.run()`, or nobody's. */

import { AsyncLocalStorage } from 'node:async_hooks'
import type { Session } from '../../../modes/sessions/session/session.ts'
import { started } from './session.ts'

/** The scope of `background.run()`. */
class InBackground {
  /** The request or job that has called it. A timer may keep this scope for good, and must not keep the request. */
  readonly calledIn: WeakRef<object> | undefined

  constructor(work: object | undefined) {
    this.calledIn = work && new WeakRef(work)
  }
}

export class CurrentScope<S extends Session> {
  /** A function stands for a session that is opened when it is first needed. */
  readonly storage = new AsyncLocalStorage<S | (() => S) | InBackground>()

  get session(): S | undefined {
    const scope = this.storage.getStore()
    const session = typeof scope === 'function' ? scope() : scope
    return session instanceof InBackground || session?.isSuspended?.() ? undefined : session
  }

  get isInBackground(): boolean {
    return this.storage.getStore() instanceof InBackground
  }

  runInBackground<R>(work: () => R): R {
    return this.storage.run(new InBackground(this.work(true)), () => started(work()))
  }

  /** See `CurrentWork`. */
  work(includesBackground = false): object | undefined {
    const scope = this.storage.getStore()
    if (!(scope instanceof InBackground)) return scope
    return includesBackground ? scope.calledIn?.deref() : undefined
  }
}
