/**
 * Sends reads and writes to a simulated server. If the read's fence or the session needs a position, asks for it on
 * the same connection.
 */

import type { Position } from '../../src/core/position/position.ts'
import type { ReadAnswer, ReadForm } from '../../src/core/seam/read-form.ts'
import type { Sent, WritePlan } from '../../src/core/seam/sent.ts'
import type { SimulatedLease } from './connection-pool.ts'
import { capturedPosition, identityOf, observationOf, upperBoundOf } from './position-answers.ts'
import type { Row } from './protocol.ts'
import type { SimulatedNode } from './simulated-node.ts'

export type { Row }

export type WriteValues = readonly (readonly [key: string, value: string])[]

/** The connection for a statement. It is closed when the statement takes too long, or when `signal` aborts. */
interface Sending {
  readonly lease: SimulatedLease
  readonly target: SimulatedNode
  readonly signal: AbortSignal | undefined
}

/** Sends a read, then frees its connection. `form` says whether to ask for positions as well, before or after the read. */
export async function sendRead(sending: Sending, keys: readonly string[], form: ReadForm): Promise<ReadAnswer<readonly Row[]>> {
  const { lease, target, signal } = sending
  const stop = target.watch(lease, signal)
  try {
    return await SENDERS[form](lease, keys)
  } catch (error) {
    throw signal?.aborted ? signal.reason : error
  } finally {
    stop()
    lease.release(lease.connection.broken !== undefined)
  }
}

const SENDERS: Record<ReadForm, (lease: SimulatedLease, keys: readonly string[]) => Promise<ReadAnswer<readonly Row[]>>> = {
  async plain(lease, keys) {
    return { result: await rowsOf(lease, keys) }
  },

  async settling(lease, keys) {
    const [result, captured] = await Promise.all([rowsOf(lease, keys), capture(lease)])
    return { result, captured }
  },

  async bounded(lease, keys) {
    const [result, bound] = await Promise.all([rowsOf(lease, keys), boundOf(lease)])
    return { result, bound }
  },

  /** Asks for positions before and after the read, on its connection. So the same server answers everything. */
  async checked(lease, keys) {
    const check = lease.connection.request({ kind: 'check' }).catch(() => undefined)
    const [result, bound] = await Promise.all([rowsOf(lease, keys), boundOf(lease)])
    const row = await check
    return { result, bound, checked: row && observationOf(row, identityOf(row), 0, 0) }
  },
}

/** Sends a write in a transaction of its own. The caller must `release` the result, to free the connection. */
export function sendWrite(
  sending: Sending,
  values: WriteValues,
  asyncCommit: boolean,
  plan: WritePlan,
): Promise<Sent<readonly Row[]>> {
  const { lease } = sending
  return sent(sending, () => {
    const written = lease.connection.request({ kind: 'write', values, asyncCommit })
    const captured = plan.capture ? capture(lease) : undefined
    return { done: written.then(({ rows }) => rows), captured }
  })
}

/** Reads all keys with this `prefix` on the primary. The caller must `release` the result, to free the connection. */
export function sendScan(sending: Sending, prefix: string, plan: WritePlan): Promise<Sent<readonly Row[]>> {
  const { lease } = sending
  return sent(sending, () => {
    const found = lease.connection.request({ kind: 'scan', prefix })
    return { done: found.then(({ rows }) => rows), captured: plan.capture ? capture(lease) : undefined }
  })
}

interface UnderWay<R> {
  readonly done: Promise<R>
  readonly captured: Promise<Position | undefined> | undefined
}

async function sent<R>({ lease, target, signal }: Sending, send: () => UnderWay<R>): Promise<Sent<R>> {
  const stop = target.watch(lease, signal)
  const { done, captured } = send()
  let result: R | undefined
  let error: unknown
  try {
    result = await done
  } catch (problem) {
    error = problem
  }

  const position = await captured
  return {
    result,
    error,
    captured: position,
    release() {
      stop()
      lease.release(lease.connection.broken !== undefined)
      return error !== undefined && signal?.aborted ? signal.reason : error
    },
  }
}

async function rowsOf({ connection }: SimulatedLease, keys: readonly string[]): Promise<readonly Row[]> {
  return (await connection.request({ kind: 'read', keys })).rows
}

/**
 * Asks the primary for a position that includes a commit. The position query follows the commit on the same connection
 * (rule 2 in ARCHITECTURE.md). The answer is the end of the log, not the part that is on disk: an asynchronous commit
 * is not on disk yet.
 */
export async function capture({ connection, writes, identity, cluster }: SimulatedLease): Promise<Position | undefined> {
  const end = await connection.request({ kind: 'log-end' }).catch(() => undefined)
  return end && capturedPosition(end, writes, identity, cluster)
}

/** Asks for a position that includes everything that earlier reads on the connection have shown. */
export async function boundOf({ connection, cluster }: SimulatedLease): Promise<Position | undefined> {
  const row = await connection.request({ kind: 'check' }).catch(() => undefined)
  return row && upperBoundOf(row, identityOf(row), cluster)
}
