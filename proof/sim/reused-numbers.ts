/**
 * Numbers that a server gives to a second commit, after it has lost the first. A router can tell the two apart only if it
 * looked at the server between its restart and the second commit (`core/gtid/gtid-tracker.ts`).
 *
 * - If some router did not, the first commit counts as a loss that nobody can tell.
 * - A replica that has the first commit seems to have the second, and skips it. If some router has not seen it with the first
 *   in time, it is rebuilt at once.
 *
 * What a router has seen is taken from the answers that it got, never from its conclusions.
 */
import type { Cluster } from '../../src/core/cluster/cluster.ts'
import { timelineIn } from '../../src/core/position/executed.ts'
import type { Executed } from '../../src/core/position/timeline.ts'
import type { Clock } from '../../src/core/time/clock.ts'
import type { SimulatedCluster } from '../simulated/cluster.ts'
import { NumberedServer } from '../simulated/numbered-server.ts'
import { incarnationOf } from '../simulated/position-answers.ts'
import type { CommitNumber } from '../simulated/protocol.ts'
import type { Version } from '../simulated/wal.ts'
import type { Grant } from './excuses.ts'
import type { RouterProcess } from './router-process.ts'
import type { World } from './schedule.ts'
import type { Tally } from './seed-report.ts'
import type { SilentLosses } from './silent-losses.ts'

interface Surroundings {
  readonly plan: World
  readonly cluster: SimulatedCluster
  readonly routers: readonly RouterProcess[]
  readonly losses: SilentLosses
  readonly tally: Tally
  readonly excuse: Grant
  hasFallen: boolean
}

interface Commit {
  readonly versions: readonly Version[]
  readonly origin: string
  readonly timeline: string
}

/** What one process has seen. */
interface Witness {
  /** For each timeline that it has used: the replicas' answers that it had when it first looked at that primary. */
  readonly timelines: Map<string, ReadonlyMap<string, Executed>>
}

export class ReusedNumbers {
  readonly #world: Surroundings
  readonly #commits = new Map<string, Commit[]>()
  readonly #witnesses = new WeakMap<Cluster, Witness>()
  readonly #replaced: Commit[] = []

  constructor(world: Surroundings) {
    this.#world = world
  }

  watchServer(server: NumberedServer): void {
    server.onNumber = (number, versions) => this.#numbered(server, number, versions)
    server.onSkip = number => {
      if (this.#keepIfSeen(server, number)) this.#world.tally.add('numbered: replica skips a commit')
    }
  }

  /** Call this when a process has started. It knows nothing of earlier losses. */
  watchProcess(cluster: Cluster, clock: Clock): void {
    if (this.#world.plan.numbered === undefined) return
    for (const commit of this.#replaced.splice(0)) this.#world.losses.add(commit.versions)
    const witness: Witness = { timelines: new Map() }
    const answers = new Map<string, { readonly executed: Executed; readonly at: number }>()
    const look = () => {
      const { timeline, primary, nodes } = cluster
      if (timeline !== undefined && primary !== undefined && !witness.timelines.has(timeline)) {
        const before = [...answers].filter(([, { at }]) => at <= primary.health.observedAt)
        witness.timelines.set(timeline, new Map(before.map(([incarnation, { executed }]) => [incarnation, executed])))
      }
      for (const { incarnation, position } of nodes) {
        const { executed } = position
        if (executed && answers.get(incarnation!)?.executed !== executed) answers.set(incarnation!, { executed, at: clock.now() })
      }
    }
    this.#witnesses.set(cluster, witness)
    look()
    cluster.onChange(look)
  }

  /**
   * Call this with the commits that a primary is about to lose. Positions leave out what it has inherited, once every replica
   * has that (`GtidTracker.positionOf`). So nobody can tell of that part of the loss. Its own commits are always named.
   */
  losesTail({ own }: NumberedServer, tail: readonly (readonly Version[])[]): void {
    for (const { versions, origin } of [...this.#commits.values()].flat()) {
      if (!own.includes(origin) && tail.includes(versions)) this.#world.losses.add(versions)
    }
  }

  #numbered(server: NumberedServer, { origin, number }: CommitNumber, versions: readonly Version[]): void {
    const timeline = timelineOf(server)
    const earlier = this.#commits.get(`${origin} ${number}`) ?? []
    this.#commits.set(`${origin} ${number}`, [...earlier, { versions, origin, timeline }])
    // Also after a rebuild and a promotion, a router may refuse replicas for that, until the operator rebuilds them.
    this.#world.hasFallen ||= earlier.length > 0
    for (const commit of earlier) {
      const isSeen = this.#every(({ timelines }) => timelines.has(timeline) && timelines.has(commit.timeline))
      this.#world.tally.add(isSeen ? 'numbered: number used again, and seen' : 'numbered: number used again, unseen')
      if (isSeen) this.#replaced.push(commit)
      else this.#world.losses.add(commit.versions)
    }
    const { cluster } = this.#world
    const lost = earlier.at(-1)?.versions
    for (const other of lost === undefined ? [] : cluster.ids.map(id => cluster.server(id))) {
      const hasLost = other.receiver.upstream === server.id && other.wal.records.some(record => record.versions === lost)
      if (hasLost && other.recovering && isNumbered(other)) this.#keepIfSeen(other, { origin, number })
    }
  }

  /** Rebuilds a replica that has the number's earlier commit, unless every router has seen that. Returns whether it stays. */
  #keepIfSeen(replica: NumberedServer, { origin, number }: CommitNumber): boolean {
    const commits = this.#commits.get(`${origin} ${number}`)!
    const hasSeen = ({ timelines }: Witness) =>
      (timelines.get(commits.at(-1)!.timeline)?.get(incarnationOf(replica.system, replica.lifeId))?.highest.get(origin) ?? 0n) >=
      number
    if (this.#replaced.includes(commits.at(-2)!) && this.#every(hasSeen)) return true
    if (!this.#world.excuse('rebuilt-for-reused-gtid')) return true
    this.#world.cluster.rebuild(replica.id, { from: replica.receiver.upstream!, isRenamed: true })
    return false
  }

  #every(test: (witness: Witness) => boolean): boolean {
    return this.#world.routers.every(
      ({ running }) => running !== undefined && test(this.#witnesses.get(running.db.core.cluster)!),
    )
  }
}

/** The usual timeline of the server, if it is the primary. */
export function timelineOf(server: NumberedServer): string {
  return timelineIn(server.name, incarnationOf(server.system, server.lifeId))
}

export function isNumbered(server: unknown): server is NumberedServer {
  return server instanceof NumberedServer
}
