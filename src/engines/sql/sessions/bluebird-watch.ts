/**
 * Warns when sessions run in a process that has loaded Bluebird. Bluebird runs the callbacks of all requests from one queue,
 * in the asynchronous context of the request that scheduled the queue. A statement then belongs to a stranger's session, and
 * the pool cannot detect that.
 */
import type { OperatorLog } from '../../../core/events/operator-log.ts'
import { loadedModules } from '../../../core/support/loaded-modules.ts'

const MAIN_FILE = /[\\/]bluebird[\\/]js[\\/](?:release|main)[\\/]bluebird\.js$/
/** Modules may be loaded at any time, but a search takes about a millisecond. So the gap between searches doubles up to this. */
const MAX_GAP = 4_096

const UNBOUND =
  "Bluebird is loaded. It runs one request's callbacks in another request's session, so queries that go through its promises can miss their author's writes. Use native promises for queries, tidemark/knex, or guarantee: 'commit-wait'. See docs/recipes/orms.md#bluebird"
const BOUND =
  "Bluebird is loaded. tidemark/knex keeps its callbacks in their sessions, but not its coroutines, or builders inside an array or object. Those can miss their author's writes. See docs/recipes/orms.md#bluebird"

export class BluebirdWatch {
  /** Set by an adapter. Gets the main file of each copy of Bluebird, and returns whether its callbacks now keep their context. */
  bind: ((path: string) => boolean) | undefined
  readonly #log: () => OperatorLog
  #sessions = 0
  #nextSearch = 1

  constructor(log: () => OperatorLog) {
    this.#log = log
  }

  onSession(): void {
    if (++this.#sessions < this.#nextSearch) return
    this.#nextSearch += Math.min(this.#sessions, MAX_GAP)

    const copies = Object.keys(loadedModules()).filter(path => MAIN_FILE.test(path))
    for (const path of copies) {
      const message = this.bind?.(path) ? BOUND : UNBOUND
      this.#log().once({ kind: 'bluebird', subject: message }, message)
    }
  }
}
