/** What one caller has seen, and on which server. `order/callers.ts` has the rule that uses it. */
import type { Ceiling } from '../../core/latest/ceiling.ts'
import type { Node } from '../../core/node/node.ts'
import type { Source } from '../../core/node/source.ts'
import { Pace } from './pace.ts'

export interface Seen {
  /** The server of the last answer. */
  readonly source: Source
  /** Includes every answer. */
  readonly all: Ceiling
  /** Includes the answers of all other servers. `undefined`: there were none. */
  readonly elsewhere: Ceiling | undefined
}

export class Bookmark {
  /** Each answer replaces it. So a read can keep the one with which it began. */
  seen: Seen | undefined
  /** The servers whose rows are reaching the caller now, by a cursor or a stream. */
  streams: Set<Source> | undefined
  /** The replica that serves the caller whenever it can. Safety depends neither on this nor on the fields below. */
  replica: Node | undefined
  readonly pace = new Pace()
  /** The rounds of `Spread` in which the caller has read first and last. */
  firstRound: number | undefined
  round: number | undefined

  /** Notes an answer that has arrived. `all` must include it, and all earlier ones. */
  saw(source: Source, all: Ceiling): void {
    this.seen = { source, all, elsewhere: neededOn(source, this.seen) }
  }

  /** From now on the caller has also seen all that `other` has. */
  include({ seen, replica }: Bookmark): void {
    if (seen === undefined || seen === this.seen) return
    const all = {}
    this.seen = { source: seen.source, all, elsewhere: seen.elsewhere ? all : neededOn(seen.source, this.seen) }
    this.replica ??= replica
  }
}

/** What a server must have applied, so that it shows nothing older than `seen`. `undefined`: nothing. */
export function neededOn({ node, incarnation }: Source, seen: Seen | undefined): Ceiling | undefined {
  const isSame = incarnation !== undefined && node === seen?.source.node && incarnation === seen.source.incarnation
  return isSame ? seen.elsewhere : seen?.all
}
