/** Clients without a session: writers that use no router, like `psql`, and readers with the guarantee `latest`. */
import { TidemarkError } from '../../src/core/support/errors.ts'
import type { Connection } from '../simulated/connection.ts'
import type { Server } from '../simulated/server.ts'
import type { Row } from '../simulated/statements.ts'
import { LONGEST_MS, noteOutcome, valuesOf, writtenOf } from './actions.ts'
import type { Noted } from './recorder.ts'
import type { OutsideWriteStep, SessionlessReadStep } from './schedule.ts'
import type { SimWorld } from './sim-world.ts'
import { ladderOf } from './strategies.ts'

/** An outside writer waits this long for a server that does not answer. */
const PATIENCE_MS = 2_000

/** Writes directly on the true primary. Never rejects. */
export async function writeOutside(step: OutsideWriteStep, world: SimWorld): Promise<void> {
  const { cluster, simulation, tally } = world
  const server = cluster.primary
  if (server === undefined) return
  const noted = beginOutside('writer', world)
  if (world.plan.commitWait !== undefined) noted.seenAfterMs = world.plan.commitWait.seenAfterMs
  const values = step.keys.map(key => [key, `${key}.${noted.id}`] as const)
  noted.writes = values
  cluster.place('outsider', server.region)
  const connection = cluster.connect('outsider', server.id)
  const timer = simulation.after(PATIENCE_MS, () => connection.destroy())
  try {
    await connection.opened
    const { asyncCommit } = step
    const rows =
      step.openMs === undefined
        ? (await connection.request({ kind: 'write', values, asyncCommit })).rows
        : await inOpenTransaction(step, values, connection, world)
    noted.status = step.rollsBack ? 'failed' : 'ok'
    if (step.rollsBack) return
    noted.writes = writtenOf(rows)
    tally.add(asyncCommit ? 'latest: outside write, asynchronous' : 'latest: outside write')
  } catch {
    noted.error = 'no answer'
  } finally {
    noted.end = simulation.now()
    timer.cancel()
    connection.destroy()
  }
}

async function inOpenTransaction(
  { asyncCommit, openMs = 0, rollsBack }: OutsideWriteStep,
  values: readonly (readonly [string, string])[],
  connection: Connection,
  world: SimWorld,
): Promise<readonly Row[]> {
  await connection.request({ kind: 'begin', asyncCommit })
  const { rows } = await connection.request({ kind: 'write', values })
  const flush = logOpenChange(world.cluster.server(connection.host.id), world)
  await world.simulation.sleep(openMs)
  await connection.request({ kind: rollsBack ? 'rollback' : 'commit' }).finally(() => world.simulation.after(FLUSHED_MS, flush))
  return rows
}

/** This long after a transaction's end, the server writes its changes to disk, if no commit has done so. */
const FLUSHED_MS = 200

/**
 * Logs a change of an open transaction. It moves the end of the log, but reaches no disk and no replica by itself. Returns the
 * function that flushes it.
 */
export function logOpenChange(server: Server, { simulation, tally }: SimWorld): () => void {
  const { life } = server
  const isPrimary = () => server.life === life && server.state === 'running' && !server.recovering
  if (!isPrimary()) return () => {}
  const { end } = server.wal.insert([], simulation.now(), server.random)
  tally.add('latest: open transaction')
  return () => {
    if (isPrimary()) server.flush(end)
  }
}

/** Reads with the guarantee `latest` or commit wait, without a session. Resolves to nothing if the router is down. Never rejects. */
export async function readSessionless(step: SessionlessReadStep, world: SimWorld): Promise<Noted | undefined> {
  const router = world.routers[step.router]!
  const { running } = router
  if (running === undefined) return undefined
  const noted = beginOutside('reader', world)
  if (step.hasCommitWait) noted.asked = 'commit-wait'
  noted.deadlineMs = LONGEST_MS
  try {
    const rows = await running.db[step.hasCommitWait ? 'readWithCommitWait' : 'readLatest'](step.keys, {
      ladder: step.ladder && ladderOf(step.ladder),
      onServed: outcome => noteOutcome(noted, outcome, step.ladder ?? router.plan.strategy),
    })
    noted.reads = valuesOf(rows)
    noted.status = 'ok'
    noted.primaries = running.primaries.slice(-1)
    noted.mixes = world.mixesSince(noted.start)
  } catch (error) {
    noted.status = 'failed'
    noted.error = error instanceof TidemarkError ? error.code : 'other'
  }
  noted.end = world.simulation.now()
  return noted
}

/** Each operation is a session of its own: nothing connects it to another one. */
export function beginOutside(role: 'writer' | 'reader', { recorder, simulation }: SimWorld): Noted {
  const name = `${role}-${recorder.noted.length + 1}`
  const asked = role === 'reader' ? 'latest' : 'read-your-writes'
  const noted = recorder.begin({ session: name, user: undefined, device: name, start: simulation.now(), asked })
  noted.outside = true
  return noted
}
