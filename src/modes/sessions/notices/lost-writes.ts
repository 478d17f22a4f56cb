/**
 * Tells the operator how many sessions have lost writes in a failover. Each session learns of its own loss when it
 * reads again: three hundred may do so within seconds, and others after hours. So sessions are counted, and one line
 * tells their number.
 */

import type { Cluster } from '../../../core/cluster/cluster.ts'
import type { Position } from '../../../core/position/position.ts'
import { cutOffFrom } from '../../../core/position/timeline.ts'
import type { Clock } from '../../../core/time/clock.ts'

/** How long sessions with lost writes are counted before a log line tells their number. Milliseconds. */
const GATHER_MS = 10_000
/** The pause between two log lines about the same failover. Milliseconds. */
const PAUSE_MS = 3_600_000

export class LostWrites {
  readonly #cluster: Cluster
  readonly #clock: Clock
  readonly #warn: (message: string) => void
  /** Sessions that are counted already. A session that reports the same lost write again does not count again. */
  #sessions = new WeakSet<object>()
  #count = 0
  #dueAt = 0
  /** No further line about this failover is written before this time. */
  #quietUntil = 0
  #timeline: string | undefined
  #where = ''

  constructor(cluster: Cluster, clock: Clock, warn: (message: string) => void) {
    this.#cluster = cluster
    this.#clock = clock
    this.#warn = warn
  }

  /** Counts a session that has been told that its write at `position` is lost, or possibly lost. */
  add(session: object, position: Position): void {
    const { system, timeline, primary, numbering } = this.#cluster
    // A token of another system, such as a test server, tells nothing about this one.
    const isOurs = (name: string) => name.startsWith(`${system}/`) || numbering?.keptOf(name) !== undefined
    if (!position.entries.some(entry => isOurs(entry.lineage))) return

    const now = this.#clock.now()
    if (timeline !== this.#timeline) {
      this.flush()
      this.#timeline = timeline
      this.#quietUntil = now
      this.#sessions = new WeakSet()
    }
    if (this.#sessions.has(session)) return

    this.#sessions.add(session)
    if (this.#count === 0) this.#dueAt = Math.max(now + GATHER_MS, this.#quietUntil)
    const isCutOff = position.entries.every(entry => entry.lineage === cutOffFrom(entry.lineage))
    this.#where = primary === undefined ? '' : ` in ${isCutOff ? 'a restore or crash of' : 'the failover to'} ${primary.id}`
    this.#count++
  }

  /** Writes the log line about lost writes when it is due. */
  update(now: number): void {
    if (this.#count > 0 && now >= this.#dueAt) this.flush()
  }

  /** Writes the log line about lost writes now, if sessions have been counted. */
  flush(): void {
    const count = this.#count
    if (count === 0) return
    this.#count = 0
    this.#quietUntil = this.#clock.now() + PAUSE_MS
    this.#warn(
      `${count} ${count === 1 ? 'session' : 'sessions'} may have lost writes${this.#where}: their users no longer see these writes. ` +
        'Keep the disk of the old primary: it may still have them.',
    )
  }
}
