/**
 * The demo of three regions with simulated visitors (`tidemark demo --regions --once`). Authors post, travel and look at their
 * photos, while followers in every region read the feed. All policies run at the same time: a policy decides which server
 * answers a read. Everything goes over HTTP.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { Browser } from '../browser.ts'
import type { DemoVerdict, OnceOptions } from '../demo.ts'
import { persistently } from '../once.ts'
import type { Score } from '../policies/scoreboard.ts'
import { REGIONS } from './places.ts'
import { POLICIES, type PolicyName } from './region-policies.ts'

/** Concurrent authors of each policy. */
const AUTHORS = 3
const FOLLOWER_PAUSE_MS = 50
/** How long an author stays in a region: long enough for a photo to reach all regions. */
const STAY_MS = 400
/** After this time, the simulated authors begin no new round of posting and travelling. */
const LIMIT_MS = 20_000

/** Simulates authors and followers under all policies (ways to choose a server). Rejects when `options.signal` aborts. */
export async function runJourneys(url: string, options: OnceOptions): Promise<void> {
  await Promise.all(POLICIES.map(policy => travelUnder(`${url}/${policy}`, options)))
}

async function travelUnder(url: string, { rounds, signal, onProgress }: OnceOptions): Promise<void> {
  const deadline = performance.now() + LIMIT_MS
  let hasEnded = false
  const persist = (request: () => Promise<string>) => persistently(request, deadline, signal)

  const author = async (index: number) => {
    const browser = new Browser(url, signal)
    for (let round = 0; round < rounds && performance.now() < deadline; round++) {
      const [here, there] = [0, 1].map(step => REGIONS[(index + round + step) % REGIONS.length])
      await persist(() => browser.post(`/photos?in=${here}&then=${there}`, { caption: `Photo ${round}` }))
      await persist(() => browser.get(`/feed?in=${there}`))
      await persist(() => browser.post(`/caption?in=${there}`, { caption: `Photo ${round}, with a better caption` }))
      await sleep(STAY_MS)
      for (const page of ['/me', '/feed', '/me']) await persist(() => browser.get(`${page}?in=${there}`))
      if (index === 0) onProgress(`round ${round + 1} of ${rounds} …`)
    }
  }

  const follower = async (region: string) => {
    const browser = new Browser(url, signal)
    while (!hasEnded) {
      await persist(() => browser.get(`/feed?in=${region}`))
      await sleep(FOLLOWER_PAUSE_MS)
    }
  }

  const authors = Promise.all(Array.from({ length: AUTHORS }, (_, index) => author(index))).finally(() => {
    hasEnded = true
  })
  await Promise.all([authors, ...REGIONS.map(follower)])
}

/** Judges a run by its counts. `proved`: authors missed own writes on the nearest replica, and missed none with Tidemark. */
export function evaluateJourneys(scores: readonly Score<PolicyName>[]): DemoVerdict {
  const [nearest, , tidemark] = scores as [Score, Score, Score]
  if (tidemark.violations > 0) {
    const text = `Tidemark: ${tidemark.violations} reads missed the author’s own write. That must never happen.`
    return { kind: 'failed', text }
  }

  const strays = tidemark.reads - tidemark.ownReads - tidemark.localFollowerReads
  if (strays > 0) {
    const text = `Tidemark: ${strays} reads of followers, who have written nothing, left their region.`
    return { kind: 'failed', text }
  }

  if (tidemark.ownReads === 0 || nearest.violations === 0) {
    const text = `Inconclusive: the nearest replica missed ${nearest.violations} of ${nearest.ownReads} own reads.`
    return { kind: 'inconclusive', text }
  }

  const local = Math.round((100 * tidemark.localReads) / tidemark.reads)
  const text = `From the nearest replica, ${nearest.violations} of ${nearest.ownReads} own reads missed the author’s write; with Tidemark none of ${tidemark.ownReads}, and ${local} % of all reads stayed in their region.`
  return { kind: 'proved', text }
}
