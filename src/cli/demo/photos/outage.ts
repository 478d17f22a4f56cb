import { NotServedError } from '../../../core/walk/not-served-error.ts'
import * as mysql from '../../../engines/mysql/driver/driver-errors.ts'
import { isDriverTimeout, rerouteReasonOf } from '../../../engines/postgres/driver/driver-errors.ts'
import { NoPrimaryError } from '../../../engines/postgres/index.ts'
import { NotReadyError } from '../../../modes/strategies/degrade.ts'

/**
 * Returns the reason why the cluster could not serve a visitor's request. During a failover such errors are normal.
 * `undefined`: the error is a bug of the demo.
 */
export function outageOf(error: unknown): string | undefined {
  if (error instanceof NoPrimaryError) return 'there is no primary at the moment'
  if (error instanceof NotReadyError || error instanceof NotServedError) return 'no server that has your photos can be reached'
  // `true`: judge the error like a standby's. A pool may still have a connection to a node that has changed its role.
  if ((rerouteReasonOf(error, true) ?? mysql.rerouteReasonOf(error, true)) !== undefined) return 'the chosen server is down'
  if (isDriverTimeout(error) || mysql.isDriverTimeout(error)) return 'the chosen server does not respond'
  return undefined
}
