import { ConfigurationError } from '../core/support/errors.ts'
import { TIMEOUT } from '../core/support/kinds.ts'
import { checkOptions, type Kinds } from '../core/support/options.ts'

/** The default time-out of each method of a cluster. */
export const OPERATION_TIMEOUT_MS = 30_000
/** The longest time, in milliseconds, that PostgreSQL's settings and Node's timers accept. */
export const MAX_MS = 2_147_483_647

export interface TimeoutOption {
  /** Default: 30000 milliseconds. */
  readonly timeoutMs?: number | undefined
}

export interface UrlOptions {
  /** Whether the URL bypasses the proxy that simulates network faults. Default: false. No effect without the option `links`. */
  readonly direct?: boolean | undefined
}

export interface PromoteOptions extends TimeoutOption {
  /** Whether the other replicas follow the new primary. Default: true. */
  readonly repoint?: boolean | undefined
}

export interface AddReplicaOptions extends TimeoutOption {
  /** The node that the new replica streams from: the primary or a running replica. Default: the primary. */
  readonly from?: string | undefined
}

/**
 * Checks the options that a caller gave to a method of `Cluster`, and returns the time-out in milliseconds. Throws
 * `ConfigurationError` for unknown or wrong options. `own` describes the options that this method has besides
 * `timeoutMs`.
 */
export function timeoutOf<T extends TimeoutOption>(method: string, options: T, own?: Omit<Kinds<T>, 'timeoutMs'>): number {
  checkOptions<TimeoutOption>(method, options, { ...own, timeoutMs: TIMEOUT })
  return options.timeoutMs ?? OPERATION_TIMEOUT_MS
}

/** Throws unless `value` is a whole number in the range. */
export function checkWhole(method: string, value: number, unit: string, [least, most]: readonly [number, number]): void {
  if (Number.isInteger(value) && value >= least && value <= most) return
  throw new ConfigurationError(
    `${method}: ${value} is not a number of ${unit}; expected a whole number from ${least} to ${most}.`,
  )
}
