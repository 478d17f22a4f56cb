/**
 * One request of a device: the way to the router, the application's work, and the way back. The network may lose or repeat
 * messages.
 */

import { type Guarantee, isTokenless } from '../../src/core/position/guarantee.ts'
import type { Position } from '../../src/core/position/position.ts'
import { isMark, listItems, TOKEN_HEADER } from '../../src/http/protocol/carrier.ts'
import type { HeaderReader } from '../../src/http/protocol/headers.ts'
import { allWrites } from '../../src/modes/sessions/token/history.ts'
import { act, type Overlooked } from './actions.ts'
import type { AppSession } from './app-session.ts'
import { copiesOf } from './copies.ts'
import type { Device } from './device.ts'
import { forge } from './forged-token.ts'
import { OWN_RULES } from './own-rules.ts'
import type { Noted } from './recorder.ts'
import type { RouterProcess, Running } from './router-process.ts'
import type { ActionPlan, RequestStep } from './schedule.ts'
import type { SimWorld } from './sim-world.ts'
import { ResponseHeaders } from './token-carrier.ts'

/** A repeated response arrives again after this time. */
const AGAIN_MS = 70

/** Sends a request in the device's turn. Settles when its last effect has arrived. Never rejects. */
export async function request(step: RequestStep, world: SimWorld): Promise<void> {
  const known = world.devices.get(step.device)!
  const device = step.newDevice ? world.newDeviceOf(known) : known
  await device.send(step.parallel, () => exchange(step, device, world))
}

async function exchange(step: RequestStep, device: Device, world: SimWorld): Promise<void> {
  const { simulation, tally } = world
  const sentAt = simulation.now()
  const forged = step.forged && forge(step.forged, world.tokensIssued, device.plan.user)
  const headers = device.carrier.request(forged)
  const tokenless = !carriesToken(headers)
  if (step.fate !== 'delivered') tally.add(`carrier ${step.fate}`)
  await simulation.sleep(step.requestMs)
  const router = world.routers[step.router]!
  const response = new ResponseHeaders()
  const answered: Noted[] = []
  if (step.fate !== 'request-lost' && router.running !== undefined) {
    if (router.running.db.core.isIdle) tally.add('request to an idle router')
    const served = await serve(step, device, world, { headers, response, sentAt, tokenless, forged })
    answered.push(...served)
  } else world.unserved += step.actions.length
  const isReport = answered.some(({ reportsLoss }) => reportsLoss)
  const lost = step.fate === 'response-lost' && !(isReport && world.excuse('report-delivered'))
  if (lost) for (const noted of answered) forget(noted)
  await simulation.sleep(step.responseMs)
  if (lost) return
  device.carrier.receive(response)
  // A request with one action ends when its response arrives.
  if (step.actions.length === 1) for (const noted of answered) if (noted.end !== undefined) noted.end = simulation.now()
  if (step.fate === 'response-doubled') simulation.after(AGAIN_MS, () => device.carrier.receive(response))
}

interface Arrived {
  readonly headers: HeaderReader
  readonly response: ResponseHeaders
  readonly sentAt: number
  readonly tokenless: boolean
  readonly forged: string | undefined
}

/** Handles a request in the router's process. */
async function serve(step: RequestStep, device: Device, world: SimWorld, arrived: Arrived): Promise<readonly Noted[]> {
  const { user, id, guarantee } = device.plan
  const router = world.routers[step.router]!
  const running = router.running!
  const { db, exchanges, cache } = running
  const refusals = world.refusals
  const { session, apply, finish } = exchanges[guarantee](arrived.headers, { user })
  if (arrived.forged !== undefined && step.forged !== undefined) {
    world.tally.add(`forged ${step.forged}`)
    if (world.refusals === refusals)
      world.violations.add('forged-tokens-refused', `a token that was ${step.forged} was accepted from ${id}`)
  }
  const { simulation, tally, invalidated } = world
  const arrivedAt = router.clock.now()
  const context = {
    simulation,
    tally,
    invalidated,
    incarnations: world.incarnations,
    look: world.look,
    replicas: (needed: Position) => router.replicas(running, needed),
    pinOverflows: running.pinOverflows,
    session,
    cache,
    strategy: router.plan.strategy,
    travelMs: step.responseMs,
    watchNewest: (brought: Position) => watchNewest(brought, router, running, world),
    byTable: world.plan.latest?.byTable === true,
    written: () => {
      // The router may have become idle again while the store saved the position. So check the whole time.
      const wasIdleAllAlong = db.status().some(({ ageMs }) => ageMs > router.clock.now() - arrivedAt)
      if (wasIdleAllAlong) world.violations.add('idle-asks-first', `${OWN_RULES['idle-asks-first']}; but ${router.id} did not`)
    },
  }
  const noted: Noted[] = []
  const underWay: Promise<void>[] = []
  const sendsOtherUser = step.forged === 'of-another-user' && arrived.forged !== undefined
  // A merged token of an earlier request passes that floor on to the client's tokens, in the form of a redirect's.
  const hasOtherUser = sendsOtherUser || (device.hasSentOtherUser && session.causal.floors.redirect !== undefined)
  device.hasSentOtherUser ||= sendsOtherUser
  let isUnaided = false
  void session.startLookup()?.then(() => {
    isUnaided = session.history.uncertain
  })
  const inCopy = copiesOf(session, step.actions)
  let lackedPrimary = !db.core.cluster.writable
  const stopWatching = db.core.cluster.onChange(() => {
    lackedPrimary ||= !db.core.cluster.writable
  })
  let start = arrived.sentAt
  const firstPrimary = Math.max(0, running.primaries.length - 1)
  for (const plan of step.actions) {
    const asked = requestedGuarantee(plan, guarantee)
    const each = world.recorder.begin({ session: world.sessionOf(device.plan), user, device: id, start, asked })
    if (arrived.tokenless && user !== undefined && !world.joinsDevices && start === arrived.sentAt) each.tokenless = true
    noted.push(each)
    const { unmarkedWrites } = world
    const wasUncertain = session.history.uncertain
    const { doubts } = session.causal
    if (plan.copy !== undefined) tally.add(`copy: ${plan.copy}`)
    const acting = plan.copy ? inCopy(plan.copy, own => act(plan, each, { ...context, session: own })) : act(plan, each, context)
    underWay.push(
      acting.then(() => {
        if (isUnaided) each.unaided = true
        if (each.writes !== undefined && isUnstored(session, world)) {
          each.unstored = true
          each.unmarked = world.unmarkedWrites > unmarkedWrites
        }
        // A concurrent write of the same request may have ended in doubt.
        const hasNewDoubt = session.causal.doubts !== doubts
        if (lackedPrimary && each.byQuorum) noteQuorumInOutage(each, wasUncertain || isUnaided || hasNewDoubt, world)
        // Without a primary nobody can read the token store's mark, so the read says `eventual`. It still owes every stored write.
        if (session.isStored && each.achieved === 'eventual' && lackedPrimary && !each.mayDegrade) {
          each.achieved = asked
          each.lacksFloor = true
        }
        // The floor for another user's token is dropped likewise. The read still owes all of this user's writes.
        if (hasOtherUser && each.achieved === 'eventual' && lackedPrimary && !each.mayDegrade) each.achieved = asked
        if (each.doubted) each.doubtedAt = simulation.now()
        if (each.reads !== undefined) each.mixes = world.mixesSince(each.start)
        // A single read without a token begins anew when the primary changes. So the last primary binds it.
        const isBoundByLast = plan.action === 'read' && isTokenless(each.achieved ?? asked)
        each.primaries = running.primaries.slice(isBoundByLast ? -1 : firstPrimary)
      }),
    )
    if (plan.withNext) continue
    await Promise.all(underWay.splice(0))
    // A session asks the token store once, at its start. So it need not know of later writes on the user's other devices.
    if (!world.joinsDevices || user === undefined) start = world.simulation.now()
  }
  await Promise.all(underWay)
  stopWatching()
  router.measure()
  apply(arrived.response)
  finish()
  world.issued(arrived.response, user)
  return noted
}

function isUnstored({ user, history }: AppSession, { plan, storedUpTo }: SimWorld): boolean {
  return plan.store?.isRemote === true && user !== undefined && !storedUpTo.get(user)?.includes(allWrites(history))
}

/** The guarantee that the checker holds an action to. If a monotonic read answers `latest`, it checks both. */
function requestedGuarantee({ action, latest }: ActionPlan, guarantee: Guarantee): Guarantee {
  if (guarantee === 'monotonic-reads') return guarantee
  // A transaction that writes has no outcome, and claims nothing about the commits of others.
  if (action === 'transaction' || action === 'write') return 'read-your-writes'
  return latest ? 'latest' : guarantee
}

/**
 * Call this when a write begins, and the returned function when it ends. That tells whether the router sent the write to an old
 * primary, although it knew the new one, or although the session's token was from the new history and the router did not ask for
 * its primary.
 */
function watchNewest(brought: Position, router: RouterProcess, running: Running, world: SimWorld): Overlooked {
  const { newest } = world
  if (newest === undefined) return () => false
  const since = router.clock.now()
  const knew = router.knows(newest)
  const { changes } = router
  const used = running.db.core.cluster.primary?.id === newest.id
  const isBrought = brought.offsetIn(newest.timeline) !== undefined
  const lacks = world.watchLacks(newest.timeline)
  return writes => {
    const now = world.newest
    // Meanwhile, a stray may have taken over and gone again while the primary was silent.
    const isSame =
      now?.timeline === newest.timeline && now.incarnation === newest.incarnation && now.latestTimeline === newest.latestTimeline
    if (!isSame) return false
    // After a restart of the router, the old process need not know what the new one knows.
    if (router.running !== running) return false
    // The router used the new primary, until another process decided for the old one. `watchPrimary` checks that.
    if (used && router.changes !== changes) return false
    return (knew || (isBrought && router.overlooks(newest, since))) && lacks(writes)
  }
}

/** Marks an operation whose response was lost. Its write may have taken effect, and its reads create no obligation. */
function forget(noted: Noted): void {
  noted.status = noted.writes === undefined ? 'failed' : 'unknown'
  // The client has not heard which values its writes replaced.
  if (noted.writes !== undefined) noted.writes = noted.writes.map(([key, value]) => [key, value])
  delete noted.end
  if (noted.reads !== undefined) noted.unheard = noted.reads
  delete noted.reads
  delete noted.deadlineMs
  noted.doubted = false
}

function carriesToken(headers: HeaderReader): boolean {
  const listed = listItems(headers.get(TOKEN_HEADER)).filter(text => !isMark(text))
  return listed.length > 0 || (headers.get('Cookie') ?? '') !== ''
}

/** A quorum serves an uncertain session as `eventual`. The rule `quorums-meet` still holds for that read. */
function noteQuorumInOutage(read: Noted, wasUncertain: boolean, { tally }: SimWorld): void {
  tally.add('quorum without a primary')
  if (!wasUncertain || read.achieved !== 'eventual') return

  tally.add('quorum without a primary or a token')
  read.mayDegrade = true
}
