/** What may stand between an address and its servers. */
import type { Node } from '../../core/node/node.ts'
import { destinationOf } from '../login/destination.ts'

/**
 * A gateway may choose the server by a suffix of the user's name, as in `app|replica`. Returns the suffix for `url`: what its
 * user has more than the user of another URL with the same address. Empty if there is none.
 */
export function userSuffixOf(url: string, all: readonly string[]): string {
  const { user, address } = destinationOf(url)
  const others = all.map(destinationOf).filter(other => JSON.stringify(other.address) === JSON.stringify(address))
  const lengths = others.filter(other => user.startsWith(other.user)).map(other => other.user.length)
  return user.slice(Math.min(user.length, ...lengths))
}

const REMEMBERED = 16

/** Notices an address that leads to several servers. A server that has restarted never shows its earlier start again. */
export class Starts {
  readonly #seen = new WeakMap<Node, number[]>()
  readonly #several = new WeakSet<Node>()

  /** Notes that a standby behind `node` has just told this start. Returns true once, when that proves several servers. */
  note(node: Node, startedAt: number): boolean {
    const seen = this.#seen.get(node) ?? []
    if (seen.at(-1) === startedAt || this.#several.has(node)) return false
    this.#seen.set(node, [...seen.slice(-REMEMBERED), startedAt])
    if (seen.includes(startedAt)) this.#several.add(node)
    return this.#several.has(node)
  }
}
