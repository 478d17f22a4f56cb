/**
 * A transaction that only the client has begun. Many drivers send BEGIN before every read. Under READ COMMITTED each
 * statement has its own snapshot, so leading reads may run on replicas, each with its own fence. The first other
 * statement takes the BEGIN along to the primary.
 */
import { Step } from '../backend/step.js'
import * as wire from '../wire/index.js'
import { STATUS } from '../wire/index.js'
import { IGNORED } from './prepared-statements.js'

const FAIL = "select 'a statement of this transaction has failed before it reached the primary'::pg_catalog.int4"

export class DeferredTransaction {
  /** `idle`: there is none. */
  status: number = STATUS.idle
  #begin = ''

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

  /** The client has seen an error. */
  fail(): void {
    if (this.isOpen) this.status = STATUS.failed
  }

  end(): void {
    this.status = STATUS.idle
  }

  /** Returns the step that opens the transaction on the primary, in the state that the client knows. */
  handOver(): Step {
    const step = Step.hidden(wire.query(this.status === STATUS.failed ? `${this.#begin};${FAIL}` : this.#begin))
    step.question = IGNORED
    this.end()
    return step
  }
}
