/**
 * The demo with simulated visitors (`tidemark demo --once`). It tries one policy after the other: a policy decides which server
 * answers a read. Authors post and immediately read back, while followers read the feed. Everything goes over HTTP.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { PresetName } from '../../database/presets.ts'
import { Browser, UnavailableError } from './browser.ts'
import type { DemoVerdict, OnceOptions } from './demo.ts'
import type { DemoServer } from './demo-server.ts'
import { pathOf } from './policies/policies.ts'
import { DEFAULT_PRESET } from './policies/presets.ts'
import { POLICY_NAMES, type PolicyName, type Score } from './policies/scoreboard.ts'

/** Concurrent authors. */
const AUTHORS = 8
const FOLLOWERS = 2
const FOLLOWER_PAUSE_MS = 10
/** How often an author reads the profile and the feed again, after the replicas have had time to catch up. */
const LATER_LOOKS = 4
/** The longest wait for the replicas in one round. */
const MAX_PAUSE_MS = 500
/** Under each policy (a way to choose the server for a read), authors post for at most this long. */
const POLICY_MS = 9_000
const MAX_BACK_OFF_MS = 1_000

/**
 * Simulates authors and followers: first with reads from any replica, then from the primary, then through Tidemark with
 * sessions, with commit wait and by default. Rejects when `options.signal` aborts.
 */
export async function runScenario(server: DemoServer, options: OnceOptions): Promise<void> {
  for (const policy of POLICY_NAMES) {
    await runPolicy(`${server.url}/${pathOf(policy)}`, policy, server.state.lagMs, options)
  }
}

async function runPolicy(url: string, policy: PolicyName, lagMs: number, { rounds, signal, onProgress }: OnceOptions) {
  const deadline = performance.now() + POLICY_MS
  let ended = false
  const persist = (request: () => Promise<string>) => persistently(request, deadline, signal)

  const author = async (index: number) => {
    const browser = new Browser(url, signal)
    for (let round = 1; round <= rounds && performance.now() < deadline; round++) {
      await persist(() => browser.post('/photos', { caption: `Photo ${round} of author ${index}` }))
      await persist(() => browser.get('/feed'))
      await persist(() => browser.get('/me'))
      await sleep(Math.min(lagMs * 1.5, MAX_PAUSE_MS), undefined, { signal })
      for (let look = 0; look < LATER_LOOKS; look++) {
        await persist(() => browser.get('/me'))
        await persist(() => browser.get('/feed'))
      }
      if (index === 0) onProgress(`${policy}: round ${round} of ${rounds} …`)
    }
  }

  const follower = async () => {
    const browser = new Browser(url, signal)
    while (!ended) {
      await persist(() => browser.get('/feed'))
      await sleep(FOLLOWER_PAUSE_MS, undefined, { signal })
    }
  }

  const authors = Promise.all(Array.from({ length: AUTHORS }, (_, index) => author(index))).finally(() => {
    ended = true
  })
  await Promise.all([authors, ...Array.from({ length: FOLLOWERS }, follower)])
}

/**
 * Sends a request again and again, as a person would, until the cluster can serve it or the deadline has passed. The pauses
 * grow. The application counts each failure.
 */
export async function persistently(request: () => Promise<string>, deadline: number, signal: AbortSignal): Promise<void> {
  for (let pauseMs = 50; ; pauseMs = Math.min(2 * pauseMs, MAX_BACK_OFF_MS)) {
    try {
      await request()
      return
    } catch (error) {
      if (!(error instanceof UnavailableError)) throw error
      if (performance.now() >= deadline) return
    }
    await sleep(pauseMs, undefined, { signal })
  }
}

/** Judges a run by its counts. `proved`: authors missed own writes with any replica, and missed none with Tidemark. */
export function evaluate(scores: readonly Score[], primary: string, preset: PresetName = DEFAULT_PRESET): DemoVerdict {
  const [anyReplica, , tidemark, commitWait, latest] = scores as [Score, Score, Score, Score, Score]
  const guaranteed = { Sessions: tidemark, 'Commit wait': commitWait, 'The default': latest }
  for (const [title, { violations }] of Object.entries(guaranteed)) {
    if (violations === 0) continue
    return { kind: 'failed', text: `${title}: ${violations} reads missed the author’s own write. That must never happen.` }
  }

  // With the preset `quorum`, the freshest node that answers serves a read, and that may be the primary.
  for (const { name, followerReadsByNode } of preset === 'quorum' ? [anyReplica] : [anyReplica, tidemark]) {
    const onPrimary = followerReadsByNode[primary] ?? 0
    if (onPrimary > 0) {
      const text = `${name}: the primary served ${onPrimary} reads of followers, who have written nothing. Replicas should serve all of these. Was a replica unusable?`
      return { kind: 'failed', text }
    }
  }

  if (tidemark.ownReads === 0 || anyReplica.violations === 0) {
    const text = `Inconclusive: with any replica ${anyReplica.violations} of ${anyReplica.ownReads} reads missed the author’s own write. Try a larger --lag.`
    return { kind: 'inconclusive', text }
  }

  const text = `With any replica ${anyReplica.violations} of ${anyReplica.ownReads} own reads missed the author’s write; with Tidemark none. Replicas served ${percentage(latest, primary)} of all reads by default, and ${percentage(tidemark, primary)} with sessions.`
  return { kind: 'proved', text }
}

function percentage({ reads, readsByNode }: Score, primary: string): string {
  return `${Math.round((100 * (reads - (readsByNode[primary] ?? 0))) / reads)} %`
}
