/** Actions that run in a copy of their request's session. The rules hold for them as if the session itself had run them. */
import type { AppSession } from './app-session.ts'
import { Random } from './random.ts'
import type { ActionPlan, Copy, Schedule, Step } from './schedule.ts'

export const COPIES: readonly Copy[] = ['fork', 'fork by token', 'early fork']

/** Three of seven seeds have copies. The cycle shares no factor with those that choose other kinds of world. */
const CYCLE = 7
const WITH_COPIES = [3, 5, 6]

/** Moves some actions into copies. It has its own random generator, so the rest of the schedule stays the same. */
export function drawCopies(schedule: Schedule): Schedule {
  if (!WITH_COPIES.includes(schedule.seed % CYCLE)) return schedule

  const random = new Random(Math.imul(schedule.seed, 0x2c1b3c6d))
  const inCopy = (plan: ActionPlan): ActionPlan => (random.chance(0.4) ? { ...plan, copy: random.pick(COPIES) } : plan)
  const steps = schedule.steps.map(
    (step): Step => (step.kind === 'request' ? { ...step, actions: step.actions.map(inCopy) } : step),
  )
  return { ...schedule, steps }
}

/** Runs `work` in a copy of the session, and merges the copy afterwards. `work` must not reject. */
export type InCopy = (copy: Copy, work: (session: AppSession) => Promise<void>) => Promise<void>

/** Call it when the request begins, because that is when its early forks are made. */
export function copiesOf(session: AppSession, actions: readonly ActionPlan[]): InCopy {
  const fork = (): AppSession => Object.assign(session.fork(), { run: session.run })
  const earlyForks = actions.filter(({ copy }) => copy === 'early fork').map(fork)

  return async (copy, work) => {
    // The copy must get the store's floor from the session, and not from a lookup that both share.
    await session.startLookup()
    const own = copy === 'early fork' ? earlyForks.pop()!.merge(session) : fork()

    await work(own)
    session.merge(copy === 'fork by token' ? own.token() : own)
  }
}
