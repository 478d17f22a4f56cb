import type { Cluster } from '../cluster/cluster.ts'
import { publish } from '../events/events.ts'
import type { NoPrimaryError } from '../execution/errors.ts'
import type { Mode } from '../seam/mode.ts'

/** Publishes that a read was refused because there is no primary, and returns the error. */
export function refuseRead(error: NoPrimaryError, { isQuiet }: Mode, cluster: Cluster): NoPrimaryError {
  if (!isQuiet) publish('tidemark:refused', () => ({ db: cluster.name, code: error.code, waitedMs: 0 }))
  return error
}
