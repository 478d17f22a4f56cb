/** Writes that are shared with other users, their readers, and the two rules for those. */

import { TidemarkError } from '../../src/core/support/errors.ts'
import { keyOfObject } from '../../src/modes/sessions/store/shared-writes.ts'
import type { SimulatedDatabase } from '../simulated/simulated-database.ts'
import type { SimulatedSession } from '../simulated/simulated-session.ts'
import { LONGEST_MS, noteOutcome, valuesOf, writtenOf } from './actions.ts'
import { type Facts, mayMiss } from './excuses.ts'
import { beginOutside } from './outsiders.ts'
import { OWN_RULES, type Violations } from './own-rules.ts'
import type { Noted } from './recorder.ts'
import type { Running } from './router-process.ts'
import type { SharedReadStep, SharedWriteStep } from './schedule.ts'
import type { Share, SharedWriteLog } from './shared-write-log.ts'
import type { SimWorld } from './sim-world.ts'
import { ladderOf } from './strategies.ts'

const GIVES_UP = new Error('the application gives up')

/** Settles when the first reader has its answer. Never rejects. */
export async function shareAndLook(step: SharedWriteStep, world: SimWorld): Promise<void> {
  const { running } = world.routers[step.router]!
  if (running === undefined) return
  const noted = beginOutside('writer', world)
  noted.writes = [[step.key, `${step.key}.${noted.id}`]]
  const { unmarkedWrites } = world
  const firstPrimary = running.primaries.length - 1

  try {
    await writeAndShare(step, noted, running.db, world)
    noted.status = 'ok'
    const names = [keyOfObject(step.key), ...(step.user === undefined ? [] : [step.user])]
    world.sharing.shares.push({
      id: noted.id,
      names,
      at: world.simulation.now(),
      isUnmarked: world.unmarkedWrites > unmarkedWrites,
    })
    world.tally.add(`shared writes: ${step.how}`)
  } catch {
    noted.error = 'no answer'
  }
  noted.end ??= world.simulation.now()
  noted.primaries = running.primaries.slice(firstPrimary)
  await readShared(step.reader, world)
}

async function writeAndShare({ key, user, how }: SharedWriteStep, noted: Noted, db: SimulatedDatabase, world: SimWorld) {
  const audience = { objects: [key], users: user === undefined ? [] : [user] }
  const values = noted.writes!.map(([key, value]) => [key, value] as const)
  const session = db.session()

  async function writeThenShare(): Promise<void> {
    noted.writes = writtenOf(await session.write(values))
    noted.end = world.simulation.now()
    await db.shareWrites(audience, session)
  }

  if (how === 'after') return writeThenShare()
  if (how === 'beside a rollback') {
    const rollingBack = session.transaction(() => writeThenShare().then(() => Promise.reject(GIVES_UP)))
    return rollingBack.catch(error => (error === GIVES_UP ? undefined : Promise.reject(error)))
  }

  const rows = await session.transaction(async transaction => {
    const written = await transaction.write(values)
    await db.shareWrites(audience, how === 'transaction' ? session : undefined)
    return written
  })
  noted.writes = writtenOf(rows)
}

/** Reads as a named user, or in an anonymous session that includes the key's object. Never rejects. */
export async function readShared(step: SharedReadStep, world: SimWorld): Promise<void> {
  const { key, user, alsoIncludes, againAfterMs } = step
  const { running } = world.routers[step.router]!
  if (running === undefined) return

  const reading = { name: user ?? keyOfObject(key), since: world.simulation.now(), isOfObject: user === undefined }
  const session = running.db.session(undefined, { user, guarantee: 'read-your-writes' })
  if (user === undefined) await session.includeWritesTo(key)
  if (alsoIncludes !== undefined) await session.includeWritesTo(alsoIncludes)

  world.sharing.readings.push({ ...reading, id: await readOnce(step, session, running, world) })
  if (againAfterMs === undefined) return

  await world.simulation.sleep(againAfterMs)
  if (world.routers[step.router]!.running !== running) return
  if (alsoIncludes !== undefined) await session.includeWritesTo(alsoIncludes)
  world.sharing.readings.push({ ...reading, id: await readOnce(step, session, running, world) })
}

/** Returns the id of the operation. */
async function readOnce(step: SharedReadStep, session: SimulatedSession, running: Running, world: SimWorld): Promise<number> {
  const { cluster } = running.db.core
  const noted = beginOutside('reader', world)
  noted.asked = 'read-your-writes'
  noted.deadlineMs = LONGEST_MS
  const firstPrimary = running.primaries.length - 1

  // Without a primary the floor is dropped, and the outcome says so.
  let lackedPrimary = !cluster.writable
  const stopWatching = cluster.onChange(() => {
    lackedPrimary ||= !cluster.writable
  })

  try {
    noted.reads = valuesOf(await session.read([step.key], { ladder: step.ladder && ladderOf(step.ladder) }))
    noted.status = 'ok'
    noteOutcome(noted, session.lastOutcome, step.ladder ?? world.routers[step.router]!.plan.strategy)
    if (lackedPrimary) noted.mayDegrade = true
    if (noted.path === 'replica') world.tally.add(`shared writes: replica served ${step.user ? 'a user' : 'an object'}`)
  } catch (error) {
    noted.status = 'failed'
    noted.error = error instanceof TidemarkError ? error.code : 'other'
    if (noted.error === 'TIDEMARK_LOST_WRITE') noted.reportsLoss = true
  }
  stopWatching()
  noted.primaries = running.primaries.slice(firstPrimary)
  noted.end = world.simulation.now()
  return noted.id
}

export function checkSharedWrites({ shares, readings, setbacks }: SharedWriteLog, facts: Facts, violations: Violations): void {
  const { operations, truth, excuse } = facts

  for (const { id, name, since, isOfObject } of readings) {
    const read = operations[id - 1]!
    if (isOfObject && read.reportsLoss) {
      violations.add('no-loss-of-others', `${OWN_RULES['no-loss-of-others']}; but operation ${id} was`, [id])
    }
    // A value that was silently lost has been removed from the read.
    if (read.status !== 'ok' || read.achieved === 'eventual' || !read.reads?.length) continue

    const [key, shown] = read.reads![0]!
    const isMissed = (share: Share) => {
      const by = operations[share.id - 1]!
      const [written, value] = by.writes![0]!
      const isOwed = written === key && share.names.includes(name) && share.at <= since && by.status === 'ok'
      if (!isOwed || !truth.isKept(key, value) || truth.includes(key, shown, value)) return false

      if (share.isUnmarked) return !excuse('store-and-primary-lost')
      if (setbacks.some(each => each.name === name && each.forgottenAt >= by.start)) return !excuse('older-position-returned')
      if (truth.lacked(by.primaries, key, value) && excuse('rival-timeline')) return false
      return !mayMiss(read, { by, key, value }, 'nothing', facts)
    }

    const missed = shares.find(isMissed)
    if (missed === undefined) continue
    const words = `${OWN_RULES['shared-write-seen']}; but operation ${id} shows ${key} = ${shown}, without the write of operation ${missed.id}`
    violations.add('shared-write-seen', words, [id, missed.id])
  }
}
