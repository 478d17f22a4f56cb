/**
 * Remembers which MariaDB servers have skipped a commit. MariaDB reports only the last GTID of each source, so a gap does
 * not show (`Executed.hidesGaps`).
 *
 * **The danger.**
 *
 * 1. After a switchover, an open transaction commits on the old primary A. A has diverged: the new primary B lacks that
 *    commit.
 * 2. The operator switches back to A. B asks for everything after its own last commit, so it never gets A's late one.
 * 3. B applies A's next commit, and reports that GTID. The GTID seems to include the late commit.
 *
 * **The rule.** When a diverged server becomes the primary, every server that lacked its commits has a gap for the rest of
 * its incarnation. Such a server serves no reads, unless the primary has the same gap. If it becomes the primary, that
 * source's commits count as possibly lost from the gap on.
 */

import type { Node } from '../node/node.ts'
import type { Vector } from '../position/timeline.ts'
import { RecentMap } from '../support/recent-map.ts'
import { type GtidSnapshot, numberIn } from './term.ts'

const MAX_INCARNATIONS = 256
const NO_GAPS: Vector = new Map()

export class HiddenGaps {
  /** For each incarnation of a server, and each source UUID: the last number before the gap. */
  readonly #byIncarnation = new RecentMap<string, Vector>(MAX_INCARNATIONS)

  /** Records that a server has become the primary. `extra`: its GTIDs that the previous primary lacked. */
  succeed({ executed, incarnation: own }: GtidSnapshot, extra: Vector, nodes: readonly Node[]): void {
    if (executed.hidesGaps !== true) return
    for (const { incarnation, position } of nodes) {
      const theirs = position.executed
      if (theirs === undefined || incarnation === undefined || incarnation === own) continue
      const lacked = [...extra].filter(([uuid, number]) => numberIn(theirs.applied, uuid) < number)
      const gaps = lacked.map(([uuid]) => [uuid, numberIn(theirs.applied, uuid)] as const)
      // An earlier gap of the same source UUID stays.
      if (gaps.length > 0) this.#byIncarnation.set(incarnation, new Map([...gaps, ...this.of(incarnation)]))
    }
  }

  of(incarnation: string | undefined): Vector {
    return (incarnation === undefined ? undefined : this.#byIncarnation.get(incarnation)) ?? NO_GAPS
  }

  /** Why a replica must not be used: it has a gap that the primary has not. Both arguments are incarnations. */
  problemOf(incarnation: string | undefined, primary: string): string | undefined {
    for (const [uuid, number] of this.of(incarnation)) {
      if (this.of(primary).get(uuid) === number) continue
      return `has diverged: it lacks transactions that the primary had before its promotion (${uuid} after number ${number}), and replication skips them. Rebuild it as a replica.`
    }
    return undefined
  }
}
