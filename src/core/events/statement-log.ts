/**
 * With `NODE_DEBUG=tidemark`, prints one line for each of the application's statements, when it has ended.
 *
 * A retry or a move sends a statement more than once. So the code that sends it only takes notes in a {@link LoggedStatement},
 * and the line names the last server. While the log is off, no such object exists.
 */
import { debuglog } from 'node:util'
import type { Clock } from '../time/clock.ts'
import type { Outcome } from './outcome.ts'
import type { PrimaryReason } from './primary-reason.ts'

const debug = debuglog('tidemark')

/** Node reads `NODE_DEBUG` only at startup, so tests replace these members. */
export const statementLog = {
  isOn: debug.enabled,
  print: (line: string): void => debug('%s', line),
}

/** A shorter wait would be printed as zero. */
const MIN_WAIT_MS = 0.05
/** Control characters include a terminal's escapes, and format characters can reverse the direction of a line. */
const UNPRINTABLE = /[\p{Cc}\p{Cf}]/gu

interface Server {
  readonly id: string
  readonly role: string | undefined
}

export class LoggedStatement {
  /** Why a read ran on the primary. */
  reason: PrimaryReason | undefined
  hasFailed = false
  /** Names the request or the client. */
  origin: string | undefined
  readonly #clock: Clock
  readonly #text: string
  readonly #startedAt: number
  #server: string | undefined
  #waitedMs = 0
  #answeredAt: number | undefined
  #heldSince: number | undefined

  /** Neither `origin` nor `text` may contain values. */
  constructor(clock: Clock, origin: string | undefined, text: string, startedAt = clock.now()) {
    this.#clock = clock
    this.origin = origin
    this.#text = text
    this.#startedAt = startedAt
  }

  get hasReachedServer(): boolean {
    return this.#server !== undefined
  }

  noteServer({ id, role }: Server): void {
    this.#server = withRole(role === 'replica' ? 'replica' : 'primary', id)
  }

  /** Notes how a read or a transaction was routed. A transaction that needs the primary has no outcome. */
  readonly noteOutcome = (outcome: Outcome | undefined): void => {
    if (outcome === undefined) return

    const { region, node, rung, reason, waitedMs } = outcome
    const server = rung === 'sessionCache' ? node : withRole(reason === undefined ? 'replica' : 'primary', node)
    this.#server = region === undefined ? server : `${server} in ${region}`
    this.reason = reason
    this.#waitedMs = waitedMs
  }

  noteWait(waitedMs: number): void {
    this.#waitedMs += waitedMs
  }

  /** The statement waits for its replica from now until `waiting` settles. */
  timeWait(waiting: Promise<unknown> | undefined): void {
    const since = this.#clock.now()
    const end = () => this.noteWait(this.#clock.now() - since)
    waiting?.then(end, end)
  }

  /** Notes the server, and the time of its answer. Returns `answer`. */
  sentTo<R>(server: Server, answer: Promise<R>): Promise<R> {
    const end = () => (this.#answeredAt = this.#clock.now())
    this.noteServer(server)
    answer.then(end, end)
    return answer
  }

  /** Wraps a function that sends the statement, so that each call goes through {@link sentTo}. */
  watch<A extends [lease: unknown, node: Server, ...rest: unknown[]], R>(send: (...args: A) => Promise<R>) {
    return (...args: A): Promise<R> => this.sentTo(args[1], send(...args))
  }

  /** Commit wait or a write policy holds the server's answer back, so the time from that answer to the end is a wait. */
  readonly noteHeld = (): void => {
    this.#heldSince = this.#answeredAt ?? this.#clock.now()
  }

  /** Prints the line when `running` has settled, and then settles in the same way. */
  async endAfter<R>(running: Promise<R>): Promise<R> {
    try {
      return await running
    } catch (error) {
      this.hasFailed = true
      throw error
    } finally {
      this.end()
    }
  }

  /** Prints the line. It leaves out the error, because an error's message may quote values. */
  end(): void {
    const now = this.#clock.now()
    const waitedMs = this.#waitedMs + (now - (this.#heldSince ?? now))
    const notes = [this.reason, waitedMs >= MIN_WAIT_MS && `waited ${duration(waitedMs)}`, this.hasFailed && 'failed']

    const columns = [
      printable(this.origin ?? '-').padEnd(11),
      printable(this.#server ?? '-').padEnd(9),
      duration(now - this.#startedAt).padStart(8),
      notes.filter(Boolean).join(', ').padEnd(6),
      printable(this.#text),
    ]
    statementLog.print(columns.join('  '))
  }
}

/** A server's default name is its address, and after a failover any name may mislead. */
function withRole(role: string, name: string): string {
  return name.startsWith(role) ? name : `${role} ${name}`
}

function duration(ms: number): string {
  return `${ms.toFixed(1)} ms`
}

function printable(text: string): string {
  return text.replace(/\s+/g, ' ').trim().replace(UNPRINTABLE, '\ufffd')
}
