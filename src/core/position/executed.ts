/**
 * Turns the GTID sets of MySQL and MariaDB into positions.
 *
 * A GTID has a source UUID (`origin` in released names) and a number. A server's GTID set says how far it has got with each
 * source UUID. There are no timelines, and no record of promotions.
 *
 * **The danger.** A server that has lost its last commits gives their GTIDs to new ones. So a GTID does not name one write.
 *
 * **The rule.** A server loses commits only when it restarts. So a timeline is a source UUID *in one incarnation of a
 * primary*. The same GTID in a later incarnation is another position, and `gtid/term.ts` decides whether it is the same write.
 */
import { createHash } from 'node:crypto'
import { RecentMap } from '../support/recent-map.ts'
import { lineageOf, type Observation, ORIGIN_CHARACTERS } from './timeline.ts'

export { type Executed, incarnationPart, type Vector } from './timeline.ts'

const INCARNATION_CHARACTERS = 6
const hashes = new RecentMap<string, string>(4_096)

function hashOf(text: string, characters: number): string {
  let hash = hashes.get(text)
  if (hash === undefined) {
    hash = createHash('sha256').update(text).digest('base64url')
    hashes.set(text, hash)
  }
  return hash.slice(0, characters)
}

/** The name under which positions carry the GTIDs of the source UUID `origin`, in this incarnation of the primary. */
export function timelineIn(origin: string, incarnation: string): string {
  return `${hashOf(origin, ORIGIN_CHARACTERS)}.${hashOf(incarnation, INCARNATION_CHARACTERS)}`
}

/** The part of a timeline's name that stands for the source UUID. */
export function originPart(timeline: string): string {
  return timeline.slice(0, ORIGIN_CHARACTERS)
}

/** The timeline that a server writes, according to its observation: the value of `Lease.writes`. `undefined` on a replica. */
export function writesOf({ role, system, epoch, executed, incarnation }: Observation): string | undefined {
  if (role !== 'primary') return undefined
  if (executed !== undefined) return timelineIn(executed.own[0]!, incarnation)
  return epoch === undefined ? undefined : lineageOf(system, epoch)
}
