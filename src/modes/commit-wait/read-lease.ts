/** The reader's side of `in-sync.ts`: which replicas may serve by a recent position of the primary, and since when. */
import type { Node } from '../../core/node/node.ts'
import { isWithin, LONG_AGO, type Moment } from '../../core/time/moment.ts'
import { CLOCK_MARGIN, GRACE_MS, LEASE_MS } from './entry.ts'

/** Replaced as a whole by every change. A position counts only for the admission under which its query was sent. */
export interface AdmittedReplicas {
  /** The admitted replicas, each in one incarnation. */
  readonly incarnations: ReadonlyMap<Node, string | undefined>
  /** The smallest bound of all processes. */
  readonly boundMs: number
  /** Only queries that are sent from this time on count. */
  readonly from: number
}

export class ReadLease {
  #admission: AdmittedReplicas | undefined
  #renewed = LONG_AGO

  /** `undefined`: no replica is admitted. Expiry is checked when a read arrives, because a timer may be late. */
  at(now: Moment): AdmittedReplicas | undefined {
    return isWithin(LEASE_MS, this.#renewed, now) ? this.#admission : undefined
  }

  /** Call it when an exchange that was `sent` has returned, with the replicas that it has found in every entry. */
  renew(replicas: readonly Node[], boundMs: number, sent: Moment, now: Moment): void {
    // After a gap, an entry without one of these replicas may have come and gone.
    const last = this.at(now)
    this.#renewed = sent
    if (last?.boundMs === boundMs && admitsExactly(last, replicas)) return

    const incarnations = new Map(replicas.map(node => [node, incarnationOf(node)]))
    const from = now.at + GRACE_MS * (1 + CLOCK_MARGIN)
    this.#admission = replicas.length === 0 ? undefined : { incarnations, boundMs, from }
  }

  end(): void {
    this.#admission = undefined
  }
}

function admitsExactly({ incarnations }: AdmittedReplicas, replicas: readonly Node[]): boolean {
  const isAdmitted = (node: Node) => incarnations.has(node) && incarnations.get(node) === incarnationOf(node)
  return incarnations.size === replicas.length && replicas.every(isAdmitted)
}

/** A balanced address has no single incarnation. */
function incarnationOf({ balanced, incarnation }: Node): string | undefined {
  return balanced ? undefined : incarnation
}
