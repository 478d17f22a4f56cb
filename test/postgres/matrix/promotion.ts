/** A promotion that loses writes, while workloads run. */
import { setImmediate } from 'node:timers/promises'
import { inspect } from 'node:util'
import type { Tidemark } from '../../../src/engines/postgres/index.ts'
import type { Cluster } from '../../../src/testing/index.ts'
import { until } from '../../support/database.ts'
import { untilLeading } from '../../support/promotion.ts'
import { hasPrimary } from './author.ts'
import type { Routers, Workload } from './patterns.ts'
import type { Tally } from './tally.ts'

/**
 * The stages: replicas receive; replicas receive nothing, so acknowledged writes will be lost; the primary dies and a replica is
 * promoted; all routers know the new primary.
 */
const STAGES = ['healthy', 'deaf', 'failing', 'over'] as const
type Stage = (typeof STAGES)[number]
/** At least. */
const ROUNDS: Readonly<Record<Stage, number>> = { healthy: 1, deaf: 1, failing: 1, over: 2 }

/** The present stage, and the progress of each author. */
export class Promotion {
  #stage: Stage = 'healthy'
  /** Rounds of all busy workloads. */
  #rounds = 0
  #workloads = 0
  readonly #finished: Record<Stage, number> = { healthy: 0, deaf: 0, failing: 0, over: 0 }

  async run(cluster: Cluster, databases: readonly Tidemark[]): Promise<void> {
    await this.#everyoneHas('healthy')
    // replica-2 will not be promoted, so it stops receiving first. With more of the log than the new primary, it could not follow it.
    await cluster.pauseReceiver('replica-2')
    await untilLeading(cluster, 'replica-1')
    await cluster.pauseReceiver('replica-1')
    this.#stage = 'deaf'
    await this.#everyoneHas('deaf')
    this.#stage = 'failing'
    // In the middle of it.
    const rounds = this.#rounds + this.#workloads
    await until(() => this.#rounds >= rounds, 'the busy are busy')
    await cluster.kill('primary')
    await cluster.promote('replica-1')
    await cluster.resumeReceiver('replica-2')
    await untilEveryRouter(databases, isPromoted, 'knows the new primary')
    this.#stage = 'over'
  }

  /** Writes and reads at every stage, and without a pause while the primary changes. */
  async busy(workload: Workload, routers: Routers, tally: Tally): Promise<void> {
    this.#workloads++
    for (const stage of STAGES) {
      await this.#begins(stage)
      for (let round = 0; round < ROUNDS[stage] || (stage === 'failing' && this.#stage === stage); round++) {
        await this.#round(workload, routers, tally)
      }
      this.#finished[stage]++
    }
  }

  /** Has a lost write acknowledged, and comes back when all is over: to read first. */
  async idle(workload: Workload, tally: Tally): Promise<void> {
    this.#workloads++
    await workload.write(tally)
    await workload.read(tally)
    this.#finished.healthy++
    await this.#begins('deaf')
    await workload.write(tally)
    this.#finished.deaf++
    await this.#begins('over')
    await workload.read(tally)
    await workload.write(tally)
    await workload.read(tally)
  }

  /** Has a lost write acknowledged, and only reads while the primary changes: where writes wait for their second, nobody else would. */
  async reading(workload: Workload, routers: Routers, tally: Tally): Promise<void> {
    this.#workloads++
    await workload.write(tally)
    await workload.read(tally)
    this.#finished.healthy++
    await this.#begins('deaf')
    await workload.write(tally)
    this.#finished.deaf++
    await this.#begins('failing')
    while (this.#stage === 'failing') {
      await this.#attempt(workload, routers, tally, () => workload.read(tally))
      // Reads from the session cache never wait. Without this pause, no other work would run.
      await setImmediate()
    }
    await workload.read(tally)
  }

  async #round(workload: Workload, routers: Routers, tally: Tally): Promise<void> {
    await this.#attempt(workload, routers, tally, async () => {
      await workload.write(tally)
      await workload.read(tally)
    })
    this.#rounds++
  }

  /** After a failure nothing is gained by trying again before there is a primary. */
  async #attempt(workload: Workload, { here, there }: Routers, tally: Tally, work: () => Promise<void>): Promise<void> {
    const { unavailable } = tally
    await work()
    if (tally.unavailable === unavailable) return
    await until(() => hasPrimary(here) && hasPrimary(there), 'both routers know a primary')
    // Before the next write: what was acknowledged has to be there, or to be reported.
    await workload.read(tally)
  }

  async #begins(stage: Stage): Promise<void> {
    await until(() => STAGES.indexOf(this.#stage) >= STAGES.indexOf(stage), `the stage "${stage}" begins`, 60_000)
  }

  async #everyoneHas(stage: Stage): Promise<void> {
    await until(() => this.#finished[stage] === this.#workloads, `every workload is through the stage "${stage}"`)
  }
}

export function isPromoted(db: Tidemark): boolean {
  const isNew = db.status().some(({ node, role, timeline }) => node === 'replica-1' && role === 'primary' && timeline === 2)
  return isNew && hasPrimary(db)
}

/** Waits until `condition` holds for all routers. If it does not, the error shows what the late routers know. */
export async function untilEveryRouter(databases: readonly Tidemark[], condition: (db: Tidemark) => boolean, what: string) {
  await until(() => databases.every(condition), `every router ${what}`).catch((error: Error) => {
    const late = databases.filter(db => !condition(db)).map(db => db.status())
    throw new Error(`${error.message}. The late routers know: ${inspect(late)}`)
  })
}
