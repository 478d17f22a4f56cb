/**
 * Notices writes by `db.pool` that belong to no session, in a process that uses sessions. No token covers such a write,
 * so its author's next read may miss it. A WebSocket handler, a listener or a library that loses the asynchronous context
 * causes that, and nothing else would show it.
 */
import type { OperatorLog } from '../../../core/events/operator-log.ts'
import { TidemarkError } from '../../../core/support/errors.ts'
import { RecentMap } from '../../../core/support/recent-map.ts'
import type { SqlStatement } from '../statement/classified.ts'

/** What happens to a write that belongs to no session. */
export type WritesWithoutSession = 'warn' | 'error' | 'allow'

/** A write was made outside of a session while `writesWithoutSession` is `'error'`. It was not sent. */
export class NoSessionError extends TidemarkError {
  declare readonly code: 'TIDEMARK_NO_SESSION'
  /** The file and line of the application that sent the write. `undefined` when the stack shows only libraries. */
  readonly place: string | undefined
  constructor(message: string, place: string | undefined) {
    super('TIDEMARK_NO_SESSION', message)
    this.place = place
  }
}

/** After this many places, no more are logged, and no more stacks are taken. */
const MAX_PLACES = 100
/** A stack is expensive, but several places may send one statement. So a warning takes this many for each. */
const MAX_STACKS = 20
const LOG_KIND = 'write-without-session'
/** An ORM and Tidemark may stand between the application and the statement. */
const STACK_DEPTH = 40
/** The first words of a statement, which name its table. What follows may be somebody's data. */
const BEGINNING = /^\s*(?:(?:insert|replace|delete|merge)\s+\w+\s+[\w."`]+|update\s+[\w."`]+|\w*)/i
/** Finds the folder of Tidemark's code in the path of this file, as a module or in the package's bundle. */
const OWN_FOLDER = /^(.*[\\/])(?:engines.sql.sessions.writes-without-session|bundle.(?:shared-[\w-]+|postgres|mysql))\.[jt]s:/

export class WriteGuard {
  /** Whether the application has opened a session. */
  usesSessions = false
  readonly #mode: WritesWithoutSession
  readonly #analyse: (text: string) => SqlStatement
  readonly #log: OperatorLog
  /** The places of announced statements, by their text. */
  readonly #announced = new RecentMap<string, string>(MAX_PLACES)
  /** Texts that differ only in their values usually share one analysis. */
  readonly #stacksTaken = new WeakMap<SqlStatement, number>()

  constructor(mode: WritesWithoutSession | undefined, analyse: (text: string) => SqlStatement, log: OperatorLog) {
    this.#mode = mode ?? 'warn'
    this.#analyse = analyse
    this.#log = log
  }

  /**
   * Call it before a statement without a session is sent, while its caller is on the stack. May throw
   * {@link NoSessionError}, unless `isAhead`: then a second call follows, without the caller on the stack.
   */
  check(text: string | undefined, isAhead: boolean): void {
    const isWatched =
      this.#mode === 'error' || (this.#mode === 'warn' && this.usesSessions && this.#log.count(LOG_KIND) < MAX_PLACES)
    if (!isWatched || text === undefined) return

    const statement = this.#analyse(text)
    const stacks = this.#stacksTaken.get(statement) ?? 0
    if (stacks >= MAX_STACKS || !changesRows(statement, text)) return
    if (this.#mode === 'warn') this.#stacksTaken.set(statement, stacks + 1)

    const place = placeOfCaller() ?? this.#announced.get(text)
    if (isAhead && place !== undefined) this.#announced.set(text, place)
    if (isAhead && this.#mode === 'error') return
    const beginning = BEGINNING.exec(text)![0].trim().replace(/\s+/g, ' ')
    const message = `a write without a session (${beginning} …)${place === undefined ? '' : ` at ${place}`}: no token covers it, so its author's next read may miss it. Send it within session.run() or behind the middleware. If nobody reads it back, use db.background`
    if (this.#mode === 'error') throw new NoSessionError(message, place)
    this.#log.once({ kind: LOG_KIND, subject: message, max: MAX_PLACES }, message)
  }
}

/** A change of the schema is no user's write. A procedure or a DO block may change both. */
function changesRows({ kind, changesCatalog, hasTemporaryDdl }: SqlStatement, text: string): boolean {
  const hasDdl = changesCatalog || hasTemporaryDdl
  return kind === 'write' && (!hasDdl || /^\s*(call|do)\b/i.test(text))
}

/** The first frame of the stack that belongs to the application: not to Node, a library or Tidemark. */
function placeOfCaller(): string | undefined {
  const { stackTraceLimit } = Error
  // With `--frozen-intrinsics` an assignment would throw.
  Reflect.set(Error, 'stackTraceLimit', STACK_DEPTH)
  const { stack } = new Error()
  Reflect.set(Error, 'stackTraceLimit', stackTraceLimit)
  const places = String(stack)
    .split('\n')
    .flatMap(line => /^\s*at (?:.*? \(|async )?(.+:\d+:\d+)\)?$/.exec(line)?.slice(1) ?? [])
  // The first frame is this function. In the application's own bundle, Tidemark's frames look like the application's.
  const tidemark = OWN_FOLDER.exec(places[0] ?? '')?.[1]
  if (tidemark === undefined) return undefined
  return places.find(place => !place.startsWith(tidemark) && !place.startsWith('node:') && !place.includes('node_modules'))
}
