/** Pages with sessions: one HTTP request reads the same keys again and again while others write them. */
import { DEFAULT_LADDER } from '../../src/core/routing/fastest.ts'
import type { Ladder } from '../../src/core/routing/ladder.ts'
import { primary } from '../../src/core/routing/primary.ts'
import { singleReplica } from '../../src/modes/strategies/single-replica.ts'
import { valuesOf } from './actions.ts'
import type { AppSession } from './app-session.ts'
import { beginOutside } from './outsiders.ts'
import { Random } from './random.ts'
import type { Noted } from './recorder.ts'
import type { Running } from './router-process.ts'
import type { PageRead, RequestPageStep, Schedule } from './schedule.ts'
import type { SimWorld } from './sim-world.ts'

/** Of so many seeds, one has such pages. */
const PAGES_EVERY = 8
const READS = 6

/** Adds a page beside some of the requests that write. */
export function drawRequestPages(schedule: Schedule): Schedule {
  if (schedule.seed % PAGES_EVERY !== PAGES_EVERY - 1) return schedule

  const random = new Random(Math.imul(schedule.seed, 0x297a2d39))
  const read = (): PageRead => ({
    server: random.chance(0.4) ? undefined : random.below(6),
    isTransaction: random.chance(0.2),
    // A request that outlasts a second may wait for a replica.
    pauseMs: random.chance(0.05) ? 1_100 : random.pick([0, 2, 10]),
  })
  const pages = schedule.steps.flatMap((step): RequestPageStep[] => {
    if (step.kind !== 'request' || step.actions[0]?.action !== 'write' || !random.chance(0.5)) return []
    const { at, router, actions } = step
    return [{ kind: 'request-page', at, router, keys: actions[0]!.keys, reads: Array.from({ length: READS }, read) }]
  })
  return { ...schedule, steps: [...schedule.steps, ...pages].sort((a, b) => a.at - b.at) }
}

/** `checkPages` checks each read against the earlier ones. Never rejects. */
export async function requestPage({ router, keys, reads }: RequestPageStep, world: SimWorld): Promise<void> {
  const { running } = world.routers[router]!
  if (running === undefined) return
  const { session, finish } = running.exchanges['read-your-writes'](new Headers(), { method: 'GET' })

  const earlier: Noted[] = []
  for (const read of reads) {
    if (world.routers[router]!.running !== running) break
    const noted = await readInPage(read, { session, keys, running, earlier }, world)
    if (noted.status === 'ok') earlier.push(noted)
    await world.simulation.sleep(read.pauseMs)
  }
  finish()
}

interface Page {
  readonly session: AppSession
  readonly keys: readonly string[]
  readonly running: Running
  readonly earlier: readonly Noted[]
}

async function readInPage(read: PageRead, { session, keys, running, earlier }: Page, world: SimWorld): Promise<Noted> {
  const { cluster } = running.db.core
  const noted = Object.assign(beginOutside('reader', world), { asked: 'read-your-writes', mayDegrade: true })
  const ladder = ladderFor(read, running)
  const primaries = running.primaries.length
  let hadPrimary = cluster.writable
  const stopWatching = cluster.onChange(() => {
    hadPrimary &&= cluster.writable
  })

  try {
    const rows = read.isTransaction
      ? await session.transaction(transaction => transaction.read(keys), { readOnly: true, ladder })
      : await session.read(keys, { ladder })
    const { node, rung, guarantee, possiblyLost } = session.lastOutcome!
    Object.assign(noted, { status: 'ok', reads: valuesOf(rows), achieved: guarantee, path: rung, reportsLoss: possiblyLost })
    noted.primaries = running.primaries.slice(-1)
    noted.node = node

    // The rule holds while there is a primary, and a balanced address counts as one server.
    const isBalanced = cluster.nodes.some(each => each.id === node && each.balanced)
    const isBound = hadPrimary && running.primaries.length === primaries
    noted.earlier = isBound ? earlier.filter(by => !isBalanced || by.node !== node) : []

    const before = noted.earlier.at(-1)?.node
    if (before !== undefined && rung === 'replica') world.tally.add(`request ${node === before ? 'stayed' : 'moved'}`)
  } catch {
    noted.status = 'failed'
  }
  stopWatching()
  noted.end = world.simulation.now()
  return noted
}

/** A ladder that names the primary's node finds no such replica, so Tidemark chooses the primary. */
function ladderFor({ server }: PageRead, { db }: Running): Ladder {
  const { nodes } = db.core.cluster
  return server === undefined ? DEFAULT_LADDER : [...singleReplica(nodes[server % nodes.length]!.id, 0), primary()]
}
