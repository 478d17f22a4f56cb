/**
 * A transaction that only the client has begun. Many drivers send BEGIN before every read. Under READ COMMITTED each
 * statement has its own snapshot, so leading reads may run on replicas, each with its own fence. The first other
 * statement takes the BEGIN along to the primary.
 */
import { ownQuestion, Step } from '../backend/step.js'
import * as wire from '../wire/index.js'
import { FRONT, HEADER_BYTES, STATUS } from '../wire/index.js'
import type { Request } from './request-reader.js'

const FAIL = "select 'a statement of this transaction has failed before it reached the primary'::pg_catalog.int4"

export class DeferredTransaction {
  /** `idle`: there is none. */
  status: number = STATUS.idle
  #begin = ''
  /** Whether a read has taken a snapshot. From then on, the server refuses another isolation level. */
  #hasRead = false
  /** The Bind of a read with a row limit that a replica has served. Its portal has no more rows, but the client may ask. */
  #portal: Step | undefined

  get isOpen(): boolean {
    return this.status !== STATUS.idle
  }

  /** Whether it may write later, by what it reads now. */
  get mayWrite(): boolean {
    return this.isOpen && !/\bonly\b/i.test(this.#begin)
  }

  begin(text: string): void {
    this.#begin = text
    this.status = STATUS.inTransaction
  }

  /** A replica has served `request`. */
  noteRead(request: Request): void {
    if (!this.isOpen) return
    this.#hasRead ||= request.some(({ shape }) => shape?.suspects.length)
    this.#portal = request.at(-2)?.isPartial ? request.findLast(({ type }) => type === FRONT.bind) : undefined
  }

  /** The client has seen an error. */
  fail(): void {
    if (this.isOpen) this.status = STATUS.failed
  }

  end(): void {
    this.status = STATUS.idle
    this.#hasRead = false
    this.#portal = undefined
  }

  /** Returns the steps that open the transaction on the primary before `request`, in the state that the client knows. */
  handOver(request: Request): Step[] {
    const hasFailed = this.status === STATUS.failed
    const steps = [Step.hidden(wire.query(`${this.#begin};${hasFailed ? FAIL : this.#hasRead ? 'select' : ''}`))]
    const next = request.find(({ type, portal }) => portal === '' || type === FRONT.query)?.type
    if (this.#portal !== undefined && !hasFailed && next !== FRONT.bind && next !== FRONT.query)
      steps.push(...emptied(this.#portal))
    const question = ownQuestion()
    for (const step of steps) step.question = question
    this.end()
    return steps
  }
}

/** Makes the portal of `bind` again, and reads it to its end. By the unnamed statement: the client may have closed its own. */
function emptied({ name, bytes, prepared }: Step): Step[] {
  const parse = wire.message(FRONT.parse, prepared!.bytes.subarray(HEADER_BYTES + name!.length))
  const bind = wire.message(FRONT.bind, '\0', bytes.subarray(HEADER_BYTES + 1 + name!.length))
  const others = [bind, wire.execute(''), wire.SYNC].map(each => Step.hidden(each))
  return [Step.hidden(parse, '', { ...prepared!, bytes: parse }), ...others]
}
