/**
 * Describes servers that number their commits instead of placing them in one log: MySQL and MariaDB, with their GTIDs.
 *
 * Each commit has an *origin* and a number. A server has a vector: for each origin, how far it has got. There is no
 * number of a history, and no record of promotions.
 *
 * **The danger.** A server that has lost its last commits gives their numbers to new ones. So an origin and a number do
 * not name one write.
 *
 * **The rule.** A server loses commits only when it restarts. So a lineage is an origin *as one life of a primary has
 * it*. The same number in a later life is another position, and `gtid/term.ts` decides whether it is the same write.
 */
import { createHash } from 'node:crypto'
import { RecentMap } from '../support/recent-map.js'
import { lineageOf, type Observation, ORIGIN_CHARACTERS } from './lineage.js'

export { type Executed, lifePart, type Vector } from './lineage.js'

const LIFE_CHARACTERS = 6
const hashes = new RecentMap<string, string>(4_096)

function hashOf(text: string, characters: number): string {
  let hash = hashes.get(text)
  if (hash === undefined) {
    hash = createHash('sha256').update(text).digest('base64url')
    hashes.set(text, hash)
  }
  return hash.slice(0, characters)
}

/** The name under which positions carry the numbers of `origin`, as the primary in the life `incarnation` has them. */
export function lineageIn(origin: string, incarnation: string): string {
  return `${hashOf(origin, ORIGIN_CHARACTERS)}.${hashOf(incarnation, LIFE_CHARACTERS)}`
}

/** The part of a lineage's name that stands for the origin. */
export function originPart(lineage: string): string {
  return lineage.slice(0, ORIGIN_CHARACTERS)
}

/** The lineage that a server writes, by its answer: the value of `Lease.writes`. `undefined` on a replica. */
export function writesOf({ role, system, epoch, executed, incarnation }: Observation): string | undefined {
  if (role !== 'primary') return undefined
  if (executed !== undefined) return lineageIn(executed.own[0]!, incarnation)
  return epoch === undefined ? undefined : lineageOf(system, epoch)
}
