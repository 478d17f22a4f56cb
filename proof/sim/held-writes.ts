/** Writes with commit wait, each followed at once by a read of any router, and the rule for what their errors tell of. */
import { COMMITTED } from '../../src/modes/strategies/policy-terms.ts'
import type { SimulatedDatabase } from '../simulated/simulated-database.ts'
import { abortAfter, writtenOf } from './actions.ts'
import { type Facts, mayMiss } from './excuses.ts'
import { applyFault } from './faults.ts'
import { beginOutside, readSessionless } from './outsiders.ts'
import { OWN_RULES, type Violations } from './own-rules.ts'
import type { Noted } from './recorder.ts'
import type { HeldWriteStep } from './schedule.ts'
import type { SimWorld } from './sim-world.ts'

/** After this time a router has heard that its connections are broken. */
const RESET_MS = 3
const GIVES_UP = new Error('the application gives up')

/** Settles when the read has ended, and a fault of the step is repaired. Never rejects. */
export async function writeAndLook(step: HeldWriteStep, world: SimWorld): Promise<void> {
  const { simulation, tally } = world
  const db = world.routers[step.router]!.running?.db
  if (db === undefined) return
  const noted = beginOutside('writer', world)
  noted.writes = step.keys.map(key => [key, `${key}.${noted.id}`] as const)
  if (step.how === 'skipped') noted.seenAfterMs = world.plan.commitWait!.seenAfterMs
  const abort = abortAfter(step.abortMs, simulation)
  abort?.signal.addEventListener('abort', () => {
    if (world.shows(noted.writes)) noted.met = noted.writes!
    else world.excuse('commit-under-way')
  })
  try {
    await write(step, noted, db, abort?.signal)
    noted.status = 'ok'
  } catch (error) {
    noted.status = error === GIVES_UP ? 'failed' : 'unknown'
    noted.error = error === GIVES_UP ? 'rolled back' : 'no answer'
  }
  abort?.cancel()
  noted.end = simulation.now()
  tally.add(`commit wait: ${step.how} write, ${noted.status}`)
  const { reader: router, keys, ladder, rebuilds: target } = step
  // Without its old connections, the reader opens a new one for its read.
  if (target !== undefined) await applyFault({ name: 'reset', router, target }, world).then(() => simulation.sleep(RESET_MS))
  const ageMs = simulation.now() - noted.start
  const fault = target !== undefined && applyFault({ name: 'rebuild', target, ageMs, detached: false, ms: 100 }, world)
  // A server that has just started is seen by the next poll, or by the read's own connection.
  if (fault) await simulation.sleep(noted.id % 2 === 0 ? 20 : 0)
  const look = () => readSessionless({ kind: 'sessionless-read', at: 0, router, keys, ladder, hasCommitWait: true }, world)
  await Promise.all([look().then(look), fault])
}

async function write(step: HeldWriteStep, noted: Noted, db: SimulatedDatabase, signal: AbortSignal | undefined): Promise<void> {
  const { how, asyncCommit } = step
  const values = noted.writes!.map(([key, value]) => [key, value] as const)
  const options = { asyncCommit, signal, writePolicy: how === 'skipped' ? COMMITTED : undefined }
  if (how === 'single' || how === 'skipped') {
    noted.writes = writtenOf(await db.write(values, options))
    return
  }
  const rows = await db.session().transaction(async transaction => {
    const written = await transaction.write(values)
    if (how === 'transaction') return written
    noted.met = written.flatMap(({ key, prev }) => (prev == null ? [] : [[key, prev] as const]))
    throw GIVES_UP
  }, options)
  noted.writes = writtenOf(rows)
}

/**
 * Checks what the checker cannot: an error tells of rows, too. Those are the rows that a transaction has met before its
 * rollback, and the write's own if it was committed before the caller gave up.
 */
export function checkErrors(facts: Facts, violations: Violations): void {
  const { operations, truth } = facts
  const reads = operations.filter(({ status, achieved }) => status === 'ok' && achieved === 'commit-wait')
  for (const by of operations) {
    const { id, status, end, met = [], seenAfterMs } = by
    if (status === 'ok' || seenAfterMs !== undefined) continue
    for (const [key, value] of met.filter(([key, value]) => truth.isKept(key, value))) {
      const misses = (read: Noted) => read.reads!.some(([each, shown]) => each === key && !truth.includes(key, shown, value))
      const read = reads.find(each => each.start >= end! && misses(each) && !mayMiss(each, { by, key, value }, 'nothing', facts))
      if (read === undefined) continue
      const words = `${OWN_RULES['errors-wait']}; but operation ${read.id} lacks ${value}, which operation ${id} had told of`
      violations.add('errors-wait', words, [read.id, id])
    }
  }
}
