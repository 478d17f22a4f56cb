import { setMaxListeners } from 'node:events'
import { allEnded } from './clean-up.ts'
import { Pace } from './pace.ts'
import type { Path } from './path.ts'
import type { Recorder } from './recorder.ts'
import { type User, usersOf, type WorkloadContext } from './workload.ts'

export interface Paths {
  readonly fenced: readonly Path[]
  readonly control: readonly Path[]
}

export interface UsersOptions {
  readonly paths: Paths
  readonly recorders: { readonly fenced: Recorder; readonly control: Recorder }
  readonly context: Omit<WorkloadContext, 'recorder'>
  readonly durationMs: number
  /** The most writes a second, of all users together. */
  readonly rate: number
  /** The number of concurrent users on each path (a path is one way from an application to its data). */
  readonly sessions: number
  readonly signal: AbortSignal
  /** Disturbs the servers until its signal aborts, for example by making replicas lag. Default: the servers are left alone. */
  readonly disturb?: ((until: AbortSignal) => Promise<void>) | undefined
}

/**
 * Lets the users of all paths write and read at the same time, while `disturb` disturbs the servers. If a user or `disturb`
 * fails, all stop. Returns the users.
 */
export async function runUsers(options: UsersOptions): Promise<readonly User[]> {
  const { paths, recorders, context, durationMs, rate, sessions, signal: calledOff, disturb } = options
  const users = [
    ...paths.fenced.map(path => usersOf(path, sessions, { ...context, recorder: recorders.fenced })),
    ...paths.control.map(path => usersOf(path, sessions, { ...context, recorder: recorders.control })),
  ]

  // The pace gives turns in this order: first one user of each path, then the next. So the users of a path meet different lags.
  const inTurn = Array.from({ length: sessions }, (_, index) => users.map(ofPath => ofPath[index]!)).flat()
  const failed = new AbortController()
  const stop = (reason: unknown) => failed.abort(reason)
  const signal = sharedSignal(calledOff, failed.signal)
  await allEnded(
    inTurn.map(user => user.warmUp()),
    stop,
  )

  const pace = new Pace(rate, durationMs, signal)
  const ended = new AbortController()
  const working = allEnded(
    inTurn.map(user => user.run(pace)),
    stop,
  ).finally(() => ended.abort())
  await allEnded([working, ...(disturb === undefined ? [] : [disturb(ended.signal)])], stop)
  return inTurn
}

/** A signal that aborts with the first of `signals`. It has no limit of listeners, since every user listens to it. */
export function sharedSignal(...signals: AbortSignal[]): AbortSignal {
  const shared = AbortSignal.any(signals)
  setMaxListeners(0, shared)
  return shared
}
