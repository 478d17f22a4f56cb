/**
 * Adds rare situations to a schedule. Chance alone would hardly ever create them, and some defects show only there. They have
 * their own random generator, so the rest of the schedule does not change.
 */
import type { Random } from './random.ts'
import type { ActionPlan, Fault, FaultStep, RequestStep, Step, World } from './schedule.ts'

/** Returns the world and the steps with the added situations. The steps are not sorted. */
export function drawSituations(random: Random, drawn: World, steps: readonly Step[]): { world: World; steps: Step[] } {
  const world: World = random.chance(0.15) ? { ...drawn, positionLagMs: LATE_POSITIONS_MS } : drawn
  const requests = steps.filter(step => step.kind === 'request')
  const faults = steps.filter(step => step.kind === 'fault')
  const all = [
    ...requests,
    ...requests.flatMap(step => looksOf(step, random, world)),
    ...faults.flatMap(step => worse(step, random, world, requests)),
  ]
  return random.chance(0.3) ? idleInTurn(random, world, all) : { world, steps: all }
}

/** How long a router is idle. Meanwhile servers are promoted, rebuilt, or cut off and reachable again. */
const IDLE_MS = 700

/** One router after the other gets no requests for a while. Most routers then stop asking the servers. */
function idleInTurn(random: Random, drawn: World, steps: readonly Step[]): { world: World; steps: Step[] } {
  const routers = drawn.routers.map(router => (random.chance(0.8) ? { ...router, idleAfterMs: random.pick([5, 50]) } : router))
  const count = routers.length
  const isIdle = (router: number, at: number) => Math.floor(at / IDLE_MS) % count === router
  const moved = steps.map(step =>
    step.kind === 'request' && isIdle(step.router, step.at) ? { ...step, router: (step.router + 1) % count } : step,
  )
  return { world: { ...drawn, routers }, steps: moved }
}

/** On a busy host, the reported replay position may be this far behind the data that readers see. */
const LATE_POSITIONS_MS = 40

/** Adds reads directly after a write, by other devices and in difficult situations. */
function looksOf(step: RequestStep, random: Random, world: World): Step[] {
  const written = step.actions.find(({ action }) => action === 'write' || action === 'transaction')
  if (written === undefined) return []
  const looks: Step[] = []
  const device = world.devices.find(({ id }) => id === step.device)!
  const look = {
    ...step,
    parallel: true,
    at: step.at + random.int(0, 40),
    router: random.below(world.routers.length),
    forged: undefined,
  }
  const read = plain('read', written.keys)
  // With a token store, a new device of a known user is not uncertain.
  if (device.user !== undefined && world.store === undefined && random.chance(0.1)) {
    if (random.chance(0.5)) looks.push({ ...look, newDevice: true, actions: [read] })
    else looks.push(...doubtWhileSettling({ ...look, at: look.at + SETTLED_MS }, written.keys))
  }
  const monotonic = world.devices.filter(({ guarantee }) => guarantee === 'monotonic-reads')
  if (world.positionLagMs === LATE_POSITIONS_MS && monotonic.length > 0 && random.chance(0.3)) {
    // The reader moves from a replica that shows the write, but does not report its position yet, to a replica that lacks only
    // this write.
    looks.push({ kind: 'fault', at: step.at, fault: { name: 'pause-replay', target: random.int(0, 3), ms: 80 } })
    looks.push({ ...look, parallel: false, device: random.pick(monotonic).id, actions: [read, read, read] })
  }
  if (random.chance(0.03)) {
    // The answer to the first write arrives after the answer to the second write, and a replica still lacks the second write.
    const write = atOnce(step, step.at, [plain('write', written.keys.slice(0, 1))])
    const delay: Fault = { name: 'delay-replay', target: random.int(0, 3), delayMs: 50, ms: 300 }
    looks.push(
      { ...write, responseMs: 60 },
      { ...write, requestMs: 25 },
      { ...write, at: step.at + 1, actions: [read], parallel: false },
    )
    looks.push({ kind: 'fault', at: step.at, fault: delay })
  }
  if (world.quorums && random.chance(0.3)) looks.push({ ...look, device: random.pick(world.devices).id, actions: [read] })
  return looks
}

/** After this time, most replicas have the earlier writes. */
const SETTLED_MS = 40

/** A message takes longer than this. */
const ARRIVES_MS = 0.4
/** By then, a primary in the router's region has told its position, but has mostly not committed the write yet. */
const RESPONDS_MS = 1.9

/**
 * A new device is uncertain, and its read settles that. Meanwhile, a write of the same session creates a new doubt:
 *
 * 1. The primary reports its position for the settling read. This answer is slow.
 * 2. The primary commits the write. Its replication is cut, so no other node has the write.
 * 3. The connection breaks before the answer to the write arrives.
 * 4. The slow answer arrives. It does not include the write.
 */
function doubtWhileSettling(like: RequestStep, keys: readonly string[]): Step[] {
  const { router, requestMs } = like
  const read = plain('read', keys)
  const target = 'primary'
  const sentAt = like.at + requestMs
  const fault = (at: number, fault: Fault): Step => ({ kind: 'fault', at, fault })
  return [
    fault(like.at, { name: 'cut-replication', target, ms: 80 }),
    fault(sentAt + ARRIVES_MS, { name: 'slow-link', router, target, delayMs: 20, ms: RESPONDS_MS - ARRIVES_MS }),
    fault(sentAt + RESPONDS_MS, { name: 'lose-answers', router, target, chance: 1, ms: 8 }),
    { ...like, newDevice: true, actions: [{ ...plain('write', keys), withNext: true }, read, read] },
  ]
}

export function plain(action: ActionPlan['action'], keys: readonly string[]): ActionPlan {
  return { action, keys, scoped: false, cache: false, asyncCommit: false, withNext: false, ladder: undefined, abortMs: undefined }
}

/** Makes a fault worse. Returns it with the steps that this needs. */
function worse(step: FaultStep, random: Random, world: World, requests: readonly RequestStep[]): Step[] {
  const { at, fault } = step
  const as = (worsened: Fault): FaultStep => ({ ...step, fault: worsened })
  if (fault.name === 'join' && random.chance(0.5)) return [as({ ...fault, applyDelayMs: random.pick([50, 400]) })]
  if (fault.name === 'failover' && world.nodes.length > 2 && random.chance(0.4)) {
    // The promoted server lacks writes that other standbys have applied. They cannot follow it, and cannot tell which history
    // they are in.
    const behindMs = random.int(60, 200)
    const cut: Fault = { name: 'cut-replication', target: fault.promote[0]!, ms: behindMs + fault.afterMs + PROMOTED_MS }
    return [{ kind: 'fault', at: Math.max(0, at - behindMs), fault: cut }, as({ ...fault, ms: fault.ms + NOTICED_MS })]
  }
  if (fault.name === 'split' && world.routers.length > 1 && random.chance(0.4)) {
    const sees = random.below(world.routers.length)
    const worsened = { ...fault, cutRouters: world.routers.map((_, i) => i).filter(i => i !== sees), ms: fault.ms + NOTICED_MS }
    return [as(worsened), ...crossing(at, random.pick(requests), world)]
  }
  return [step]
}

/** `PROMOTED_MS`: how long a promotion takes. `NOTICED_MS`: after this time, most routers have noticed the new primary. */
const PROMOTED_MS = 5
const NOTICED_MS = 600

/** One device writes through one router after the other, while only some routers see the new primary. */
function crossing(from: number, like: RequestStep, world: World): RequestStep[] {
  const actions = [plain('write', like.actions[0]!.keys.slice(0, 1))]
  return Array.from({ length: CROSSINGS }, (_, i) => ({
    ...atOnce(like, from + i * CROSSING_MS, actions),
    router: i % world.routers.length,
  }))
}

const CROSSINGS = 8
const CROSSING_MS = 80

/** A request of the same device through the same router, which does not wait for other requests. */
export function atOnce(like: RequestStep, at: number, actions: readonly ActionPlan[]): RequestStep {
  return {
    ...like,
    at,
    actions,
    newDevice: false,
    parallel: true,
    requestMs: 0,
    responseMs: 1,
    fate: 'delivered',
    forged: undefined,
  }
}

/** After this time, {@link firstRaces} are over. */
export const RACES_MS = 1_000

/**
 * Two races that need every replica to lack exactly one write. They come first: later, requests queue and miss their moment.
 *
 * - Without a token store: the response to a first write arrives after the response to a second one.
 * - With a slow one: another device of the user reads while the write's position is on its way to the store.
 */
export function firstRaces(like: RequestStep, { devices, keys, store, routers }: World): Step[] {
  const write = plain('write', keys.slice(0, 1))
  const read: ActionPlan = { ...write, action: 'read', ladder: [{ rung: 'replica', maxLagMs: 10_000 }] }
  const fault = (fault: Fault): Step => ({ kind: 'fault', at: 600, fault })
  const pauses = [0, 1, 2].map(target => fault({ name: 'pause-replay', target, ms: 400 }))
  const races = devices.flatMap(({ id, user }): Step[] => {
    const send = (at: number, action: ActionPlan) => atOnce({ ...like, device: id }, at, [action])
    if (store === undefined)
      return [{ ...send(0, write), responseMs: 800 }, send(610, write), { ...send(611, read), parallel: false }]
    const isFirst = devices.find(each => each.user === user)!.id === id
    if (isFirst) return [send(0, write), send(610, write)]
    // The writer's own process knows the position already.
    return [625, 650, 675, 700].map(at => ({ ...send(at, read), router: (like.router + 1) % routers.length }))
  })
  return [...pauses, ...(store ? [fault({ name: 'store-fails', how: 'slow', ms: 200 })] : []), ...races]
}
