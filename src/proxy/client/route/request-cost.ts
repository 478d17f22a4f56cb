/** How much work a request is for a server. */
import { ReadCost } from '../../../core/routing/read-cost.ts'
import type { Request } from '../state/request-reader.ts'
import { startsStatement } from './primary-request.ts'

/** `undefined` unless the request runs exactly one text that reads, because the time of several belongs to none of them. */
export function costOf(request: Request): ReadCost | undefined {
  const [only, other] = request.filter(step => startsStatement(step) && step.shape!.statements.length > 0)
  return only === undefined || other !== undefined ? undefined : ReadCost.of(only.shape!)
}

/** For a request that a replica may run. */
export function readCountOf(request: Request): number {
  let reads = 0
  for (const step of request) if (startsStatement(step)) reads += step.shape!.statements.length
  return reads
}
