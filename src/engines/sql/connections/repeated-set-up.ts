/**
 * Restores the application's setup of a connection after a reset, usually by calling its listeners again.
 *
 * **The loop.** A listener may query through the pool or the ORM, rather than on its own connection. If that work leaves state,
 * its connection is reset, and the listener runs again, for ever. Skipping the listener would lose the role that it sets. Skipping
 * the reset would leak state, because the listener may have woken a worker that sets a tenant.
 *
 * **The rule.** Every connection with state is reset. But after work that a repeated listener has started, the statements of the
 * listeners' last call on that connection are replayed instead, which starts no further work. The connection then has the settings
 * that it had before that work, and nothing of the work itself. A setting that a listener sends through the pool is therefore lost,
 * which is logged once. The statement decides that and not the reset, because a read is reset too while the catalog is pending.
 *
 * **Its limits.** Whenever a replay could differ from a call, the listeners are called, and a loop is logged once. That is so if a
 * statement may write, has a value that can change, or was sent after the call seemed to be over. A recording also expires, because
 * a job that a listener has scheduled inherits its async context for good, and must not keep restoring an outdated value.
 *
 * A listener can also loop if its connections cannot be reset, as with a custom `Client` class or MySQL's `init_connect`. They are
 * closed instead, and each new one calls the listener. That loop never reaches this file, so it is not logged here.
 */

import { AsyncLocalStorage } from 'node:async_hooks'
import { inBackground } from '../../../core/context/in-background.ts'
import type { OperatorLog } from '../../../core/events/operator-log.ts'
import { systemClock } from '../../../core/time/clock.ts'
import type { SqlClassified } from '../statement/classified.ts'
import { isSuspectRead, onlyReads, touchesNoData } from '../statement/data-access.ts'
import { SetUpRecorder } from './set-up-recorder.ts'
import { withoutStacking } from './without-stacking.ts'

const MAX_RECORDING_AGE_MS = 1_000
const LOOP =
  'a listener or hook that sets up connections (such as connect, connection, createSuccess or afterConnect) queries through the ' +
  'pool, and that query leaves state. The reset that follows calls the listener again, so it runs in a loop. Send its statements ' +
  'on the connection that it is given. This is logged once'
const LOST_SETTING =
  'a listener or hook that sets up connections (such as connect, connection, createSuccess or afterCreate) has sent a statement ' +
  'that may change a setting through the pool or the ORM. Such a setting is lost, because connections are reset between users. ' +
  'To keep it, send it on the connection that the hook is given. This is logged once'

interface Statements {
  readonly executor: { readonly log: OperatorLog }
  classify(text: string | undefined): SqlClassified
}

/** One repeated call of the listeners. */
interface Call {
  /** Set once it has queried through a pool. */
  statements?: Statements
}

interface Repetition {
  /** The call whose work has last released the connection. */
  releasedBy?: Call | undefined
  /** Only a connection that such work has used is recorded, so other applications pay nothing. */
  recorder?: SetUpRecorder
  last?: { readonly at: number; readonly restoreObject: () => void } | undefined
}

/** `connection` is set in the listeners' own code, but not in the pool's work for them. Node tracks nothing before a first `run`. */
const storage = new AsyncLocalStorage<{ readonly call: Call; readonly connection?: object }>()
const repetitions = new WeakMap<object, Repetition>()

/**
 * `setUp` calls the listeners. `rememberObject` then returns a function that gives a later client object what they have put on the
 * present one, or `undefined` if that is not possible.
 */
export async function repeatSetUp(
  connection: object,
  setUp: () => Promise<void>,
  rememberObject = (): (() => void) | undefined => () => {},
): Promise<void> {
  const repetition = repetitions.get(connection) ?? {}
  const { releasedBy, last } = repetition
  repetitions.set(connection, repetition)

  if (releasedBy?.statements !== undefined) {
    const { statements } = releasedBy
    const { recorder } = repetition

    if (recorder === undefined) {
      repetition.recorder = new SetUpRecorder(connection, () => storage.getStore()?.connection === connection)
    } else if (last === undefined || !recorder.mayReplay(text => isHarmless(statements, text))) {
      statements.executor.log.once('set-up-loop', LOOP)
    } else if (systemClock.now() - last.at < MAX_RECORDING_AGE_MS) {
      last.restoreObject()
      return recorder.replay()
    }
  }

  repetition.recorder?.start()
  // On MySQL, a user can cause a reset within a checkout. What the listeners set then must not come from that user's context.
  await inBackground(() => storage.run({ call: {}, connection }, () => withoutStacking(connection, setUp)))
  repetition.recorder?.stop()

  const restoreObject = repetition.recorder && rememberObject()
  repetition.last = restoreObject && { at: systemClock.now(), restoreObject }
}

/** Call it at each release of the driver's connection, in the async context of its user. */
export function noteRelease(connection: object): void {
  const releasedBy = storage.getStore()?.call
  const repetition = repetitions.get(connection)
  if (repetition !== undefined) repetition.releasedBy = releasedBy
  else if (releasedBy !== undefined) repetitions.set(connection, { releasedBy })
}

/** One object for all work that a call of repeated listeners has started. `undefined` for other work. */
export const listenerCall = (): object | undefined => storage.getStore()?.call

/** Whether the caller is a repeated listener, whose statements for a pool must go through {@link asPoolWork}. */
export const isListener = (): boolean => storage.getStore()?.connection !== undefined

/** The pool may send a listener's statement on the very connection that the listener has set up, but it is no part of that setup. */
export function asPoolWork<T>(statements: Statements, work: () => T, text?: string): T {
  if (text !== undefined && maySet(statements.classify(text))) statements.executor.log.once('set-up-lost', LOST_SETTING)

  const { call } = storage.getStore()!
  call.statements = statements
  return storage.run({ call }, work)
}

/** By the statement's text, or by a function that it calls. */
function maySet(classified: SqlClassified): boolean {
  const { statement, state } = classified
  // PostgreSQL's and MySQL's names for state that needs a reset.
  return statement.leavesState || (isSuspectRead(classified) && (state === 'any' || state === 'leaves'))
}

function isHarmless(statements: Statements, text: string): boolean {
  const classified = statements.classify(text)
  // MySQL's SET can change the whole server.
  return (touchesNoData(classified.statement) || onlyReads(classified)) && !/\b(global|persist)/i.test(text)
}
