/** Runs the actions of one request, and records their results. */

import type { Outcome } from '../../src/core/events/outcome.ts'
import { isTokenless } from '../../src/core/position/guarantee.ts'
import type { Position } from '../../src/core/position/position.ts'
import { TidemarkError } from '../../src/core/support/errors.ts'
import { SESSION_CACHE } from '../../src/core/walk/outcome-of.ts'
import type { FencedCache } from '../../src/modes/caches/fenced-cache.ts'
import { GIVE_UP_MS } from '../../src/modes/sessions/store/mark-writer.ts'
import { HOLD_MS } from '../../src/modes/sessions/store/store-mark.ts'
import { allWrites } from '../../src/modes/sessions/token/history.ts'
import type { ReadValue, WrittenValue } from '../../src/testing/history/record.ts'
import type { Simulation } from '../simulated/simulation.ts'
import type { Row } from '../simulated/statements.ts'
import type { SimulatedTransaction } from '../simulated/transaction.ts'
import type { AppSession } from './app-session.ts'
import type { Noted } from './recorder.ts'
import type { ActionPlan, RouterPlan } from './schedule.ts'
import type { Tally } from './seed-report.ts'
import { ladderOf } from './strategies.ts'

/**
 * A caller that gives up gets an answer within this time. The longest wait is the token store's time-out for the position of a
 * finished write: 1 500 ms on the router's clock, which may run at half speed.
 */
const GIVING_UP_MS = 3_100
/** Additional time if the token store fails: the write waits for its mark on the primary. */
const MARKING_MS = 2 * (GIVE_UP_MS + HOLD_MS)
/**
 * Additional time if the caller gives up between the commit and the answer with its position. The write then succeeds, after the
 * router has asked the server for the position again, for at most a second on its clock.
 */
const POSITION_RETRY_MS = 2_000
/** Additional time for each invalidated key if the cache hangs: 250 ms to read and 250 ms to set, on the router's clock. */
const INVALIDATING_MS = 1_000
/** Longer than the sum of all time-outs on the slowest clock. */
export const LONGEST_MS = 30_000

/** Whether an acknowledged write went to an old primary, although the router could have known the new one. */
export type Overlooked = (writes: readonly WrittenValue[]) => boolean

export interface ActionContext {
  readonly simulation: Simulation
  readonly session: AppSession
  readonly cache: FencedCache
  /** The router's default: the name of a preset, or rungs. */
  readonly strategy: RouterPlan['strategy']
  /** The time that the response needs to the client. */
  readonly travelMs: number
  readonly tally: Tally
  /** The replicas that a pin waits for, and those of them that lack the position. `undefined` if a pin is not possible now. */
  readonly replicas: (needed: Position) => { readonly who: string; readonly lacking: readonly string[] } | undefined
  readonly pinOverflows: () => number
  readonly watchNewest: (brought: Position) => Overlooked
  /** Whether a read with the guarantee `latest` needs only the commits to its own keys. */
  readonly byTable: boolean
  /** Called immediately after a write was acknowledged. */
  readonly written: () => void
  readonly incarnations: () => ReadonlyMap<string, string>
  /** The values that a server shows now, and the server's current life. `undefined` for the balanced address. */
  readonly look: (node: string) => ServerLook | undefined
  /** Called after the key's invalidation, which follows an acknowledged write. */
  readonly invalidated: (key: string, written: readonly WrittenValue[]) => void
}

export interface ServerLook {
  readonly incarnation: string
  readonly values: ReadonlyMap<string, string>
}

/** Runs an action and records its result in `noted`. Never rejects. */
export async function act(plan: ActionPlan, noted: Noted, context: ActionContext): Promise<void> {
  const { simulation, tally } = context
  const abort = abortAfter(plan.abortMs, simulation)
  const mayTakeMs = plan.abortMs === undefined ? LONGEST_MS : plan.abortMs + GIVING_UP_MS
  const writes = plan.action === 'write' || plan.action === 'transaction'
  const invalidatingMs = writes ? plan.keys.length * INVALIDATING_MS : 0
  noted.deadlineMs = simulation.now() - noted.start + mayTakeMs + invalidatingMs + context.travelMs
  if (writes && context.session.isStored) noted.deadlineMs += MARKING_MS
  if (plan.scoped) tally.add('scoped action')
  if (plan.asyncCommit && writes) tally.add('commit asynchronous')
  tally.add(`action ${plan.action}`)
  const overlooked = writes ? context.watchNewest(allWrites(context.session.history)) : undefined
  try {
    if (plan.action === 'write') await write(plan, noted, context, abort?.signal)
    else if (plan.action === 'transaction') await transaction(plan, noted, context, abort?.signal)
    else if (plan.action === 'cached') await cached(plan, noted, context)
    else await read(plan, noted, context, abort?.signal)
    noted.status = 'ok'
  } catch (error) {
    const { code = 'other', committed } = error as { code?: string; committed?: boolean }
    noted.error = error instanceof TidemarkError ? error.code : abort?.signal.aborted ? 'gave up' : code
    noted.status = statusOf(noted, committed === true)
    noted.doubted = noted.status === 'unknown' && abort?.signal.aborted !== true
    if (noted.error === 'TIDEMARK_LOST_WRITE') noted.reportsLoss = true
    tally.add(`error ${noted.error}`)
  } finally {
    abort?.cancel()
    if (noted.status === 'ok' && overlooked?.(noted.writes ?? [])) noted.overlooked = true
    const hasRetriedPosition = writes && noted.status === 'ok' && context.session.lastWrite?.position === undefined
    if (hasRetriedPosition && abort?.signal.aborted) noted.deadlineMs += POSITION_RETRY_MS
    noted.end ??= simulation.now()
  }
}

async function read(plan: ActionPlan, noted: Noted, context: ActionContext, signal: AbortSignal | undefined): Promise<void> {
  const { session } = context
  const [key] = plan.keys
  const ladder = plan.ladder === undefined ? undefined : ladderOf(plan.ladder)
  const incarnations = context.incarnations()
  const isLatest = plan.latest === true || isTokenless(session.guarantee)
  const isNarrow = plan.scoped || (isLatest && context.byTable)
  // Without the primary's answer, a `latest` read has no position either, so no pin.
  const certain = !session.history.uncertain && session.startLookup() === undefined && !plan.scoped && !isLatest
  const needed = allWrites(session.history)
  const strategy = plan.ladder ?? context.strategy
  const before = certain && pinsFirst(strategy) ? context.replicas(needed) : undefined
  const overflowsBefore = context.pinOverflows()
  const options = { scope: plan.scoped ? plan.keys : undefined, ladder, signal }
  const snapshot = (transaction: SimulatedTransaction) => transaction.read(plan.keys)
  const rows =
    plan.action === 'snapshot'
      ? await session.transaction(snapshot, { readOnly: true, ...options })
      : await session.read(plan.keys, {
          ...options,
          cache: plan.cache ? key : undefined,
          guarantee: plan.latest ? 'latest' : undefined,
        })
  noted.reads = valuesOf(rows)
  const outcome = session.lastOutcome
  noteOutcome(noted, outcome, strategy)
  const after = before && context.replicas(needed)
  const letGo =
    outcome !== undefined &&
    !isShared(outcome) &&
    outcome.node !== SESSION_CACHE &&
    outcome.rung !== 'sticky' &&
    outcome.rung !== 'primary' &&
    // A replica can never get a write that is lost. So a read with possibly lost positions is not pinned.
    !outcome.possiblyLost &&
    context.pinOverflows() === overflowsBefore &&
    outcome.reroutes === 0
  // The replicas are the same as before, and positions only grow. So a replica that lacks the write now also lacked it when the
  // pin ended.
  if (letGo && after !== undefined && after.who === before?.who) noted.unpinnedBehind = after.lacking
  // A precaution can make a read `latest`, too. By table, it then needs only the commits to the keys that it reads.
  const isLatestByTable = context.byTable && outcome?.guarantee === 'latest' && plan.action !== 'snapshot'
  const served = outcome && !isNarrow && !isLatestByTable ? context.look(outcome.node) : undefined
  // Within one life, a server's positions only grow. So a write that it lacks now was also missing when it served the read.
  if (served !== undefined && incarnations.get(outcome!.node) === served.incarnation) noted.served = served.values
}

const outcomes = new WeakSet<object>()

/** Whether the read has waited for another read's query of the same cached value. That read's ladder has chosen the node. */
function isShared(outcome: object): boolean {
  const isKnown = outcomes.has(outcome)
  outcomes.add(outcome)
  return isKnown
}

/** Whether the ladder begins with a pin (`sticky`) that ends when every replica has caught up. */
function pinsFirst(strategy: RouterPlan['strategy']): boolean {
  if (typeof strategy === 'string') return strategy === 'leader-reads'
  const [first] = strategy
  return first?.rung === 'sticky' && first.to === 'node' && first.maxShare === 1
}

async function write(plan: ActionPlan, noted: Noted, context: ActionContext, signal: AbortSignal | undefined): Promise<void> {
  const entries = entriesOf(plan, noted)
  const { asyncCommit } = plan
  const options = {
    scope: plan.scoped ? plan.keys : undefined,
    signal,
    cache: plan.cache ? plan.keys[0] : undefined,
    asyncCommit,
  }
  noted.writes = writtenOf(await context.session.write(entries, options))
  context.written()
  noted.end = context.simulation.now()
  await invalidate(plan.keys, noted.writes, context)
}

async function transaction(
  plan: ActionPlan,
  noted: Noted,
  context: ActionContext,
  signal: AbortSignal | undefined,
): Promise<void> {
  const entries = entriesOf(plan, noted)
  const [rows, written] = await context.session.transaction(
    async transaction => {
      const before = await transaction.read(plan.keys)
      return [before, await transaction.write(entries)] as const
    },
    { scope: plan.scoped ? plan.keys : undefined, signal, asyncCommit: plan.asyncCommit },
  )
  noted.end = context.simulation.now()
  noted.reads = valuesOf(rows)
  noted.writes = writtenOf(written)
  noted.path = 'transaction'
  await invalidate(plan.keys, noted.writes, context)
}

/** Reads through the shared cache. */
async function cached(plan: ActionPlan, noted: Noted, context: ActionContext): Promise<void> {
  const { session, cache, strategy, tally } = context
  const [key] = plan.keys as [string]
  let outcome: Outcome | undefined
  const load = async (reader: AppSession) => {
    const rows = await reader.read([key])
    outcome = reader.lastOutcome
    return valuesOf(rows)
  }
  noted.reads = await cache.get(session, key, load)
  if (outcome !== undefined) noteOutcome(noted, outcome, strategy)
  else tally.add('cached value served')
  noted.path = 'shared cache'
}

async function invalidate(
  keys: readonly string[],
  written: readonly WrittenValue[],
  { session, cache, invalidated }: ActionContext,
): Promise<void> {
  for (const [i, key] of keys.entries()) if (await cache.invalidate(session, key)) invalidated(key, written.slice(i, i + 1))
}

function entriesOf({ keys }: ActionPlan, noted: Noted): readonly (readonly [string, string])[] {
  const entries = keys.map(key => [key, `${key}.${noted.id}`] as const)
  noted.writes = entries
  return entries
}

export function valuesOf(rows: readonly Row[]): readonly ReadValue[] {
  return rows.map(({ key, value }) => [key, value])
}

export function writtenOf(rows: readonly Row[]): readonly WrittenValue[] {
  return rows.map(({ key, value, prev }) => [key, value!, prev])
}

export function noteOutcome(noted: Noted, outcome: Outcome | undefined, strategy: RouterPlan['strategy']): void {
  if (outcome === undefined) return
  noted.achieved = outcome.guarantee
  noted.path = outcome.rung
  if (outcome.rung === 'quorum(majority)') noted.byQuorum = true
  if (outcome.node === SESSION_CACHE) noted.fromOwnCache = true
  if (outcome.possiblyLost) noted.reportsLoss = true
  // Judge by the plan, not by the code under test. No preset allows a weaker guarantee.
  const degrades = typeof strategy !== 'string' && strategy.some(({ rung }) => rung === 'stale')
  if (outcome.possiblyLost || degrades) noted.mayDegrade = true
}

/** Errors that occur before a statement is sent. After any other error, a write may have taken effect. */
const NOTHING_SENT = [
  'TIDEMARK_NO_PRIMARY',
  'TIDEMARK_CONFIGURATION',
  'TIDEMARK_NOT_SERVED',
  'TIDEMARK_NOT_READY',
  'TIDEMARK_LOST_WRITE',
]

function statusOf({ writes, error = '' }: Noted, committed: boolean): Noted['status'] {
  if (committed) return 'ok'
  return writes === undefined || NOTHING_SENT.includes(error) ? 'failed' : 'unknown'
}

export function abortAfter(ms: number | undefined, simulation: Simulation) {
  if (ms === undefined) return undefined
  const controller = new AbortController()
  const timer = simulation.after(ms, () => controller.abort(new Error('gave up')))
  return { signal: controller.signal, cancel: () => timer.cancel() }
}
