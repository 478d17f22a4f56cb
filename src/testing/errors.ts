import { TidemarkError } from '../core/support/errors.ts'

/** A server of the test cluster did not start, or its data could not be created. The message ends with the program's log. */
export class ClusterStartError extends TidemarkError {
  declare readonly code: 'TIDEMARK_CLUSTER_START'
  /** The node that did not start. */
  readonly node: string
  /** The end of the output of the server or of `initdb`. */
  readonly log: string
  constructor(node: string, problem: string, log: string, options?: ErrorOptions) {
    super('TIDEMARK_CLUSTER_START', `The test server "${node}" ${problem}. Its log ends with:\n${log || '(nothing)'}`, options)
    this.node = node
    this.log = log
  }
}

/** A test cluster did not reach the expected state in time. The message names that state. */
export class ClusterTimeoutError extends TidemarkError {
  declare readonly code: 'TIDEMARK_CLUSTER_TIMEOUT'
  readonly waitedMs: number
  constructor(waitedFor: string, waitedMs: number, options?: ErrorOptions) {
    super('TIDEMARK_CLUSTER_TIMEOUT', `Waited ${Math.round(waitedMs)} ms in vain until ${waitedFor}.`, options)
    this.waitedMs = waitedMs
  }
}
