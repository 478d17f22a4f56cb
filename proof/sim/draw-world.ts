/** Draws the fixed part of a schedule: servers, routers, users and devices. */
import { PRESET_NAMES, type PresetName } from '../../src/database/presets.ts'
import type { Random } from './random.ts'
import type { DevicePlan, NodePlan, PolicyPlan, RouterPlan, StorePlan, World } from './schedule.ts'
import { drawLadder } from './strategies.ts'

const REGIONS = ['eu', 'us'] as const

export function drawWorld(random: Random): World {
  // Not used any more. Without it, every seed would draw another world than before.
  random.next()
  const quorums = random.chance(0.2)
  const nodes = Array.from(
    { length: random.int(quorums ? 3 : 2, 4) },
    (_, i): NodePlan => ({
      id: `db-${i + 1}`,
      region: i === 0 ? REGIONS[0] : random.pick(REGIONS),
    }),
  )
  const store: StorePlan | undefined = random.chance(0.4) ? { fails: random.pick(['never', 'gets', 'raises']) } : undefined
  const devices = drawDevices(random, store)
  const routers = Array.from({ length: random.int(1, 3) }, () => drawRouter(random, nodes, quorums))
  const asyncCommit = random.chance(0.3)
  const keys = Array.from({ length: random.int(3, 6) }, (_, i) => `k${i + 1}`)
  return {
    summary: [
      `${nodes.length} nodes`,
      `routers ${routers.map(({ strategy }) => (typeof strategy === 'string' ? strategy : strategy.map(({ rung }) => rung).join('>'))).join(' | ')}`,
      `${devices.length} devices`,
      store === undefined ? 'no store' : `store fails: ${store.fails}`,
      asyncCommit ? 'asynchronous commits' : 'synchronous commits',
    ].join('; '),
    nodes,
    routers,
    devices,
    keys,
    asyncCommit,
    store,
    positionLagMs: 0.4,
    quorums,
  }
}

function drawDevices(random: Random, store: StorePlan | undefined): DevicePlan[] {
  const devices: DevicePlan[] = []
  const users = random.int(2, 3)
  for (let user = 1; user <= users; user++) {
    const anonymous = random.chance(0.25)
    for (let device = 1; device <= (anonymous ? 1 : random.int(1, 3)); device++) {
      devices.push({
        id: `u${user}-d${device}`,
        user: anonymous ? undefined : `u${user}`,
        carrier: random.pick(['cookie', 'header']),
        // A token store keeps writes, not reads. So monotonic reads hold for one device only.
        guarantee: random.chance(0.3) && (store === undefined || anonymous) ? 'monotonic-reads' : 'read-your-writes',
      })
    }
  }
  return devices
}

function drawRouter(random: Random, nodes: readonly NodePlan[], quorums: boolean): RouterPlan {
  const preset = random.chance(0.6)
  const strategy = quorums && random.chance(0.7) ? 'quorum' : preset ? drawPreset(random, quorums) : drawLadder(random, quorums)
  const writePolicy: PolicyPlan | undefined = quorums
    ? { where: 'quorum', timeoutMs: 400, onTimeout: 'error' }
    : drawPolicy(random, nodes)
  return {
    region: random.chance(0.6) ? random.pick(REGIONS) : undefined,
    strategy,
    writePolicy,
    lostWrites: random.pick(['error', 'reissue']),
    // With the clocks' jumps, the total stays below a minute. A token from further in the future would count as forged.
    wallOffsetMs: random.int(-15_000, 15_000),
    rate: random.pick([0.9, 0.999, 1, 1.001, 1.1]),
    pollIntervalMs: random.pick([100, 500]),
    // Quorums and write policies count servers, and a balanced address hides their number.
    balanced:
      !quorums &&
      typeof strategy === 'string' &&
      strategy !== 'fence-on-write' &&
      writePolicy === undefined &&
      random.chance(0.3),
    readsHistory: random.chance(0.8),
  }
}

function drawPreset(random: Random, quorums: boolean): PresetName {
  const names = PRESET_NAMES
  return random.pick(quorums ? names : names.filter(name => name !== 'quorum'))
}

/** A write policy. `undefined`: the preset's policy. */
function drawPolicy(random: Random, nodes: readonly NodePlan[]): PolicyPlan | undefined {
  if (random.chance(0.7)) return undefined
  const where = random.pick(['quorum', 'any', 'all', nodes[0]!.region, nodes[nodes.length - 1]!.id])
  return { where, timeoutMs: random.pick([50, 400]), onTimeout: random.pick(['error', 'return']) }
}
