/** Tells the operator what replicas could serve while they are off, and why they serve little with `latest`. */

import type { Cluster } from '../core/cluster/cluster.ts'
import type { Monitor } from '../core/cluster/monitor.ts'
import type { OperatorLog } from '../core/events/operator-log.ts'
import type { Stats } from '../core/events/stats.ts'
import type { AdviceHost } from '../core/notices/advice.ts'
import { LatestNotices } from '../core/notices/latest-notices.ts'
import type { LowOffloadNotice } from '../core/notices/low-offload.ts'
import type { Clock } from '../core/time/clock.ts'
import { DryRun } from '../modes/dry-run/dry-run.ts'
import { dryRunLogOf } from '../modes/dry-run/dry-run-log.ts'
import type { DatabaseConfig } from './database-config.ts'

interface Reported {
  readonly cluster: Cluster
  readonly clock: Clock
  readonly log: OperatorLog
  readonly adviceHost: AdviceHost | undefined
  readonly executor: { readonly logObstacle: string | undefined }
  stats(): Stats
}

export class OffloadReports {
  /** Set while the replicas are off. Only this class assigns it. */
  dryRun: DryRun | undefined
  readonly #config: DatabaseConfig
  #latestNotices: LatestNotices | undefined

  constructor(config: DatabaseConfig) {
    this.#config = config
  }

  get lowOffload(): LowOffloadNotice | undefined {
    return this.#latestNotices?.lowOffload.notice
  }

  startLatestNotices(database: Reported, usesReplicas: () => boolean): void {
    if (this.#config.guarantee !== 'latest') return
    const { cluster, clock, log, adviceHost: host } = database
    const facts = { reads: () => database.stats().reads, logObstacle: () => database.executor.logObstacle, usesReplicas }
    this.#latestNotices ??= new LatestNotices({ cluster, clock, log, host, ...facts })
  }

  closeLatestNotices(): void {
    this.#latestNotices?.close()
  }

  beginDryRun(database: Reported, monitor: Monitor, commitWaitMs: number | undefined): void {
    this.dryRun ??= new DryRun({
      cluster: database.cluster,
      clock: database.clock,
      monitor,
      commitWaitMs,
      log: dryRunLogOf(this.#config.name, this.#config.logger),
      guarantee: this.#config.guarantee,
      host: database.adviceHost,
      reads: () => database.stats().reads,
    })
  }

  endDryRun(): void {
    this.dryRun?.end()
    this.dryRun = undefined
  }
}
