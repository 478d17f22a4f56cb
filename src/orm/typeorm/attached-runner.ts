/**
 * Follows one query runner's connection, from `connect()` until it is back in the pool.
 *
 * TypeORM passes a query to the connection a few ticks after `query()`, so `release()` can come first. A plain pool runs that query
 * anyway, but Tidemark refuses a released connection, which may have another user by then. So the connection goes back only after
 * the started queries. `release()` itself does not wait for them, because its caller may have given up on a slow one.
 */

import type { Attachment } from '../attach/attachment.ts'
import type { Connection } from '../attach/contract/orm-engine.ts'
import { hintPrimary } from '../attach/hint-primary.ts'
import { wrapMethod } from '../attach/hooks/wrap-method.ts'
import type { QueryRunner } from './internals.ts'

/** These go to the primary anyway, so their text stays as it is. */
const WRITE = /^\s*(?:insert|update|delete|create|alter|drop)\b/i

/** Not a `WeakMap`, whose values survive minor collections: each runner and its last rows would reach the old generation. */
const ATTACHED = Symbol('the attached runner')

export class AttachedRunner {
  /** When the runner's reads stay on the primary. Set it before the runner connects. */
  onPrimary: 'always' | 'outside-transactions' | undefined
  /** Set if `dataSource.query()` has made the runner for one text, and so releases it right after that text. */
  lone: { readonly text: unknown; readonly attachment: Attachment; readonly mayRead: boolean } | undefined
  readonly #runner: QueryRunner
  #hasConnected = false
  #running = 0
  #onIdle: (() => void) | undefined

  static isKnown(runner: QueryRunner): boolean {
    return Object.hasOwn(runner, ATTACHED)
  }

  /** A test library may return the same runner for every query. */
  static of(runner: QueryRunner): AttachedRunner {
    return AttachedRunner.isKnown(runner) ? Reflect.get(runner, ATTACHED) : new AttachedRunner(runner)
  }

  private constructor(runner: QueryRunner) {
    this.#runner = runner
    Reflect.defineProperty(runner, ATTACHED, { value: this })

    // An application's test may have replaced `createQueryRunner()` with a stub, whose runner has only some methods.
    if (!runner.connect || !runner.query || !runner.stream) return
    wrapMethod(runner, 'connect', async connect => this.#follow(await connect()))
    wrapMethod(runner, 'query', (query, text) => this.#count(this.#send(text, query)))
    wrapMethod(runner, 'stream', stream => this.#count(stream()))
  }

  /** Other texts come from subscribers and patches, which may set a tenant for the lone one. */
  #send(text: unknown, query: () => Promise<unknown>): Promise<unknown> {
    const { lone } = this
    const isLone = typeof text === 'string' && lone?.text === text && !this.#runner.isTransactionActive
    return isLone ? lone.attachment.sendLone(text, query, lone.mayRead) : query()
  }

  async #count(started: Promise<unknown>): Promise<unknown> {
    this.#running++
    try {
      return await started
    } finally {
      if (--this.#running === 0) this.#onIdle?.()
    }
  }

  #follow(connection: Connection): Connection {
    if (this.#hasConnected || !connection) return connection
    this.#hasConnected = true
    const removeHint = this.onPrimary && hintPrimary(connection, text => this.#needsHint(text))

    // The runner for PostgreSQL keeps the pool's callback. The one for MySQL calls the connection.
    const [owner, name] = this.#runner.releaseCallback ? [this.#runner, 'releaseCallback'] : [connection, 'release']
    const release: (error?: unknown) => unknown = Reflect.get(owner, name)

    Reflect.set(owner, name, (error?: unknown) => {
      // Assigned straight to the field, V8 would allocate it in the old generation, and the runner would follow.
      const releaseNow = () => {
        this.#onIdle = undefined
        if (owner === connection) Reflect.set(owner, name, release)
        removeHint?.()
        return release.call(owner, error)
      }
      this.#onIdle = releaseNow
      return this.#running === 0 || error ? releaseNow() : undefined
    })
    return connection
  }

  #needsHint(text: string): boolean {
    const { isReleased, isTransactionActive } = this.#runner
    const isInUse = !isReleased || this.#running > 0
    return isInUse && (this.onPrimary === 'always' || !isTransactionActive) && !WRITE.test(text)
  }
}
