/** The lines of the operator's log that only sessions can cause. */
import type { Cluster } from '../../../core/cluster/cluster.ts'
import { listen } from '../../../core/events/events.ts'
import type { OperatorLog } from '../../../core/events/operator-log.ts'
import type { Unsubscribe } from '../../../core/node/node-list.ts'
import type { Clock } from '../../../core/time/clock.ts'
import { IgnoredTokens } from './ignored-tokens.ts'
import { LostWrites } from './lost-writes.ts'

const CLOCKS_DIFFER =
  "tokens seem to come from the future, so the clocks of the application's hosts differ by more than a minute. Synchronize them with NTP"
/** The pause between two log lines about clocks. Milliseconds. */
const CLOCKS_PAUSE_MS = 3_600_000

export class SessionNotices {
  readonly lostWrites: LostWrites
  readonly ignoredTokens: IgnoredTokens
  readonly #cluster: Cluster
  readonly #clock: Clock
  readonly #log: OperatorLog
  #subscriptions: readonly Unsubscribe[] = []

  constructor(cluster: Cluster, clock: Clock, log: OperatorLog) {
    this.#cluster = cluster
    this.#clock = clock
    this.#log = log
    this.lostWrites = new LostWrites(cluster, clock, message => log.warn(message))
    this.ignoredTokens = new IgnoredTokens(log)
  }

  start(): void {
    const cluster = this.#cluster
    this.#subscriptions = [
      // No timer is needed, because the servers are polled while requests run.
      cluster.onChange(() => {
        if (!cluster.isIncomplete) this.lostWrites.update(this.#clock.now())
      }),
      listen(cluster.name, {
        'tidemark:token-rejected': ({ reason }) => {
          if (reason === 'from-the-future') this.#log.every(CLOCKS_PAUSE_MS, 'clock-skew', CLOCKS_DIFFER)
        },
      }),
    ]
  }

  /** Stops, and logs the lost writes that were counted but not logged yet. */
  close(): void {
    for (const unsubscribe of this.#subscriptions) unsubscribe()
    this.lostWrites.flush()
  }
}
