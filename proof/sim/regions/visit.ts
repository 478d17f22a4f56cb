/** One request of a traveller: a read or a write in some region, with the device's token. */
import { LostWriteError, NoPrimaryError, NotArrivedError } from '../../../src/core/execution/errors.ts'
import type { OperationRecord, ReadValue, WrittenValue } from '../../../src/testing/history/record.ts'
import type { SimulatedSession } from '../../simulated/simulated-session.ts'
import type { Row } from '../../simulated/statements.ts'
import type { Region, RegionsWorld } from './regions-world.ts'
import type { VisitStep } from './schedule.ts'
import type { Traveller } from './traveller.ts'

interface Visit {
  readonly session: SimulatedSession
  readonly traveller: Traveller
  readonly region: Region
  readonly world: RegionsWorld
}

interface VisitResult {
  readonly reads?: readonly ReadValue[]
  readonly writes?: readonly WrittenValue[]
}

/** So long after a cut, a process may still count a region as one that cannot be reached. */
const AFTERMATH_MS = 3_000

/** Settles when the request has been answered. */
export async function visit(step: VisitStep, world: RegionsWorld): Promise<void> {
  const traveller = world.travellers[step.traveller]!
  const region = world.regions[step.region]!
  const { db } = region
  if (db === undefined) return world.tally.add('regions: request to a starting process')
  if (step.newDevice) {
    world.tally.add('regions: new device')
    traveller.takesNewDevice()
  }
  const start = world.simulation.now()
  const session = db.session(traveller.token, { user: traveller.id, guarantee: traveller.guarantee })
  const path = `${step.action} in ${region.plan.name}`
  let ended: Pick<OperationRecord, 'status' | 'error' | 'reportsLoss' | 'reads' | 'writes'>
  try {
    const answer = await act(step, { session, traveller, region, world })
    ended = { status: 'ok', ...answer, reportsLoss: answer.reads !== undefined && session.lastOutcome?.possiblyLost === true }
  } catch (error) {
    const reportsLoss = error instanceof LostWriteError
    if (reportsLoss) traveller.noteLossReport()
    ended = {
      status: reportsLoss || error instanceof NoPrimaryError || error instanceof NotArrivedError ? 'failed' : 'unknown',
      error: String(error),
      reportsLoss,
    }
  }
  traveller.hasToken(session.token(), !session.history.uncertain && !session.causal.isUnsureOfRemote)
  if (ended.reportsLoss) {
    world.tally.add('regions: loss told')
    if (!hasCause(world, traveller.lossReportedAt))
      world.complain('told-with-a-cause', `${traveller.id} was told so in ${region.plan.name}`)
    // A request asks the other regions before it waits. A loss during that wait is news for the next request.
    traveller.lossReportedAt = start
  }
  world.records.push({
    type: 'op',
    id: world.records.length,
    session: traveller.id,
    start,
    end: world.simulation.now(),
    path,
    ...ended,
  })
}

/** Whether a fault since this time explains that something is missing. */
function hasCause({ faults, lastFaultAt, excuse }: RegionsWorld, since: number): boolean {
  return faults > 0 || lastFaultAt + AFTERMATH_MS >= since || excuse('region-ahead')
}

async function act({ action }: VisitStep, visit: Visit): Promise<VisitResult> {
  const { traveller, world } = visit
  switch (action) {
    case 'read':
      return read(traveller.id, visit)
    case 'follow':
      return read(world.travellers.find(other => other !== traveller)!.id, visit)
    default:
      return write(action === 'update', visit)
  }
}

async function read(key: string, { session, traveller, region, world }: Visit): Promise<VisitResult> {
  const start = world.simulation.now()
  const [row] = await session.read([key])
  const { node, possiblyLost, fallback } = session.lastOutcome!
  if (!region.cluster.ids.includes(node)) world.tally.add('regions: read served by another region')
  if (fallback === 'other-region') {
    world.tally.add('regions: read without what another region has')
    if (!hasCause(world, start))
      world.complain('told-with-a-cause', `${traveller.id} read in ${region.plan.name} without other regions`)
  } else traveller.read(key, Number(row!.value), possiblyLost)
  return { reads: [[key, row!.value]] }
}

async function write(inTransaction: boolean, { session, traveller }: Visit): Promise<VisitResult> {
  const key = traveller.id
  const number = traveller.next()
  const values = [[key, String(number)]] as const
  const rows: readonly Row[] = inTransaction
    ? await session.transaction(async transaction => {
        await transaction.read([key])
        return transaction.write(values)
      })
    : await session.write(values)
  const { prev } = rows[0]!
  traveller.wrote(number, Number(prev), session.lastWrite!.lacksEarlier === true)
  return { writes: [[key, String(number), prev]] }
}
