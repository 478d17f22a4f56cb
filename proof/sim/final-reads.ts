/** The final reads. After all repairs, every device reads a last time, and replicas must be able to serve. */
import { hasAll } from '../../src/core/gtid/replica-gtids.ts'
import type { PositionRow } from '../simulated/protocol.ts'
import type { Server } from '../simulated/server.ts'
import { FINAL_ROUNDS } from './final-rounds.ts'
import { logOpenChange, readSessionless } from './outsiders.ts'
import { OWN_RULES } from './own-rules.ts'
import { request } from './requests.ts'
import { isNumbered } from './reused-numbers.ts'
import { MAX_CONNECTIONS } from './router-process.ts'
import type { ActionPlan, RequestStep, RungPlan } from './schedule.ts'
import type { SimWorld } from './sim-world.ts'

type Look = () => Promise<unknown>

/** After this time, every router has asked every node, even at the slowest pace and on the slowest clock. */
const REST_MS = 2_500

export const REPLICA_FIRST: readonly RungPlan[] = [
  { rung: 'replica', maxLagMs: 10_000 },
  { rung: 'primary', maxInFlight: 64, turnMs: 10_000 },
]

export async function finalReads(world: SimWorld): Promise<void> {
  const primary = world.cluster.primary
  if (primary !== undefined) world.losses.fill(primary)
  // A change of members may have crossed a restart.
  for (const router of world.routers) await router.conform()
  // A router that has missed the rebuild finds an older timeline at its primary's address. It asks the operator to decide.
  if (primary !== undefined && primary.wal.timeline < primary.promotedTo && !isNumbered(primary)) {
    await world.simulation.sleep(REST_MS)
    world.routers[0]!.running?.db.core.usePrimary(primary.id)
  }
  await world.simulation.sleep(REST_MS)
  const isClosed = primary !== undefined && hasGap(primary) && world.excuse('gap-on-primary')
  const check = (look: Look) => (isClosed ? look() : checkAtRest(look, world))
  const routers = world.routers.length
  for (let round = 0; round < FINAL_ROUNDS; round++) {
    for (const [i, device] of [...world.devices.keys()].entries()) {
      const look = () => request(readOfAll(world, device, (i + round) % routers, round > 1), world)
      if (round < FINAL_ROUNDS - 1) await look()
      else await check(look)
    }
  }
  if (world.plan.latest !== undefined) await readBesideOpenTransaction(world, check)
}

/** A crash that takes commits which were applied out of order leaves a gap for good. No fence behind it opens, as the manual says. */
function hasGap(primary: Server): boolean {
  const { executed } = primary.describe('position') as PositionRow
  return executed !== undefined && !hasAll(executed.applied, executed.highest)
}

/** Checks that replicas go on serving `latest` while an open transaction has logged changes that no replica gets. */
async function readBesideOpenTransaction(world: SimWorld, check: (look: Look) => Promise<unknown>): Promise<void> {
  const step = { kind: 'sessionless-read', at: 0, router: 0, keys: world.plan.keys, ladder: REPLICA_FIRST } as const
  const look = () => readSessionless(step, world)
  await check(look)
  const { primary } = world.cluster
  if (primary !== undefined) logOpenChange(primary, world)
  await check(look)
}

/**
 * Checks that replicas serve all sessions now. All replicas have everything, so a fence that does not open now would never open.
 *
 * A read may find a broken connection, and is then served by another node. So each device may repeat its read, once more than
 * there are connections. Broken connections may also have put off the report of a loss, which the primary serves. That earns
 * one more repetition, and no second one.
 */
async function checkAtRest(look: Look, { recorder, simulation, violations }: SimWorld): Promise<void> {
  let isLossReported = false
  for (let failed = 1; ; failed++) {
    const index = recorder.noted.length
    await look()
    const read = recorder.noted[index]
    if (read === undefined || (read.status === 'ok' && read.path === 'replica')) return
    isLossReported ||= read.reportsLoss === true
    if (failed <= MAX_CONNECTIONS + Number(isLossReported)) await simulation.sleep(REST_MS)
    else {
      const came = read.status === 'ok' ? `was served by ${read.path}` : `failed with ${read.error}`
      violations.add('fences-open', `${OWN_RULES['fences-open']}; but operation ${read.id} of ${read.session} ${came}`, [read.id])
      return
    }
  }
}

function readOfAll({ plan }: SimWorld, device: string, router: number, fromReplica: boolean): RequestStep {
  const action: ActionPlan = {
    action: 'read',
    keys: plan.keys,
    scoped: false,
    cache: false,
    asyncCommit: false,
    withNext: false,
    ladder: fromReplica ? REPLICA_FIRST : undefined,
    abortMs: undefined,
  }
  return {
    kind: 'request',
    at: 0,
    device,
    newDevice: false,
    router,
    parallel: false,
    actions: [action],
    requestMs: 0,
    responseMs: 0,
    fate: 'delivered',
    forged: undefined,
  }
}
