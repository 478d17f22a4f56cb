/** One run: starts a cluster, routers and clients, injects faults until the time is over, and then checks the history. */
import { randomBytes } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { describeError } from '../../src/cli/errors.ts'
import type { Cluster } from '../../src/testing/index.ts'
import { until } from '../../src/testing/until.ts'
import type { ToolEngine } from '../../src/verify/engines/tool-engine.ts'
import { Random } from '../random.ts'
import { Addresses } from './addresses.ts'
import type { Flaw } from './application.ts'
import { playRound } from './deal-rounds.ts'
import { DIALECTS } from './dialects.ts'
import { FAULTS } from './faults.ts'
import { HttpClient } from './http-client.ts'
import { KEYS, Load } from './load.ts'
import { versionsOn } from './promotion.ts'
import { describeRouters, type Router, startRouters, stopRouters, untilRouters } from './routers.ts'
import type { CountedFault, Scene } from './scene.ts'
import { FAULT_KINDS, type FaultKind, movesAddresses, type Round, schedule } from './schedule.ts'
import { Trace } from './trace.ts'

export interface ChaosOptions {
  readonly engine: ToolEngine
  /** How the replicas of MySQL and MariaDB apply the log. Default: serially. */
  readonly apply?: 'serial' | 'parallel' | undefined
  /** `ms`: new faults begin within this time; the last round may end later. `rounds`: the number of rounds. */
  readonly length: { readonly ms: number } | { readonly rounds: number }
  readonly seed: number
  /** The kinds of faults to inject. Default: all kinds. */
  readonly faults?: readonly FaultKind[]
  /** Whether the applications use plain `pg` clients and `tidemark proxy`. Default false. */
  readonly proxy?: boolean
  /** Whether the routers follow an authority: an address that leads to the primary, and shares its faults. Default false. */
  readonly authority?: boolean
  readonly flaw?: Flaw | undefined
  readonly signal?: AbortSignal | undefined
  onProgress?(progress: Progress): void
}

export interface Progress {
  readonly elapsedMs: number
  readonly operations: number
  readonly doing: string
}

export interface ChaosRun {
  readonly faults: Readonly<Record<string, number>>
  readonly trace: Trace
  readonly proxy: boolean
  readonly skippedReplica: number
}

/** A round of faults has failed. The message says what the routers and the clients saw. */
export class RoundError extends Error {
  /** The history up to then. */
  readonly trace: Trace

  constructor(message: string, trace: Trace) {
    super(message)
    this.trace = trace
  }
}

const WHOLE_TIMEOUT_MS = 60_000
const QUIET_MS = 1_000

/**
 * Runs one chaos test. Rejects if the cluster does not recover after a round, or if a part of the test itself fails. Stops
 * everything.
 */
export async function runChaos(options: ChaosOptions): Promise<ChaosRun> {
  const { engine, apply, proxy = false, seed, signal, flaw, faults: kinds = FAULT_KINDS } = options
  const dialect = DIALECTS[engine.name]
  const cluster = await engine.startCluster({ replicas: 2, links: true, settings: dialect.settings, apply, signal })
  const client = new HttpClient()
  const addresses = new Addresses(cluster)
  let routers: readonly Router[] = []
  try {
    await dialect.setUp(cluster, KEYS)
    await cluster.caughtUp()
    const urlOf = (name: string) => (kinds.some(movesAddresses) ? addresses.open(name) : cluster.url(name))
    const nodes = await Promise.all(cluster.nodes.map(async name => ({ name, url: await urlOf(name) })))
    const authority = options.authority ? await addresses.open('authority', () => cluster.primary) : undefined
    routers = await startRouters({ nodes, authority, secret: randomBytes(32).toString('base64url'), flaw }, client, proxy)
    const trace = new Trace()
    const counted = new Map<CountedFault, number>(kinds.map(kind => [kind, 0]))
    const scene: Scene = {
      cluster,
      addresses,
      dialect,
      routers,
      injected: kind => counted.set(kind, (counted.get(kind) ?? 0) + 1),
      nextWrite: (now = performance.now()) =>
        until(() => trace.hasWriteSince(now), { timeoutMs: WHOLE_TIMEOUT_MS, describe: () => 'a write was acknowledged' }),
      witnessed: versions => trace.witnessed(versions),
    }
    const origins = routers.map(({ origin }) => origin)
    const load = new Load(origins, client.fetch, new Random(seed), trace, proxy)
    load.start()
    try {
      await playRounds(scene, schedule(seed, kinds), trace, options)
    } finally {
      await load.stop()
    }
    await load.lookOnceMore()
    await collectEnd(cluster, trace)
    const skippedReplica = routers.reduce((sum, router) => sum + router.skippedReplica, 0)
    return { faults: Object.fromEntries(counted), trace, proxy, skippedReplica }
  } finally {
    client.close()
    await stopRouters(routers)
    addresses.close()
    await cluster.close()
  }
}

async function playRounds(scene: Scene, rounds: Iterator<Round, never>, trace: Trace, options: ChaosOptions): Promise<void> {
  const { length, signal, onProgress } = options
  const startedAt = performance.now()
  const elapsedMs = () => performance.now() - startedAt
  const say = (doing: string) => onProgress?.({ elapsedMs: elapsedMs(), operations: trace.operations, doing })
  say('quiet')
  await sleep(QUIET_MS, undefined, { signal })
  for (let played = 0; 'ms' in length ? elapsedMs() < length.ms : played < length.rounds; played++) {
    const round = rounds.next().value
    const faults = round.map(({ kind, target }) => `${kind} ${target}`).join(', ')
    const began = performance.now()
    say(faults)
    try {
      await playRound(round, plan => FAULTS[plan.kind](scene, plan))
      say('until the cluster is whole')
      await untilWhole(scene)
    } catch (error) {
      const lines = [
        `round ${played + 1} (${faults}) has failed: ${describeError(error)}`,
        `The routers say: ${await describeRouters(scene.routers)}`,
        'The writes of this round:',
        ...trace.writesSince(began).map(([outcome, count]) => `  ${count} × ${outcome}`),
      ]
      throw new RoundError(lines.join('\n'), trace)
    }
    say('quiet')
    await sleep(QUIET_MS, undefined, { signal })
  }
}

/**
 * Waits until every node follows the primary and every router uses every node. If a router does not recover by itself, the run
 * fails.
 */
async function untilWhole({ cluster, routers }: Pick<Scene, 'cluster' | 'routers'>): Promise<void> {
  await cluster.caughtUp(undefined, { timeoutMs: WHOLE_TIMEOUT_MS })
  await untilRouters(
    routers,
    status =>
      status.length === cluster.nodes.length &&
      status.every(({ node, role, usable }) => usable && (role === 'primary') === (node === cluster.primary)),
    'every router used every node again',
    WHOLE_TIMEOUT_MS,
  )
}

async function collectEnd(cluster: Cluster, trace: Trace): Promise<void> {
  trace.witnessed(await versionsOn(cluster, cluster.primary))
  const finals = await cluster.query<{ key: string; value: string | null }>(cluster.primary, 'SELECT item.key, value FROM item')
  trace.ended(finals.map(final => ({ type: 'final', ...final })))
}
