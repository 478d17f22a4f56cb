/**
 * Reads the GTIDs of MySQL and MariaDB. A GTID numbers one transaction of one *source*:
 *
 * - MySQL: `uuid:7`, or `uuid:tag:7`. Each tag counts by itself. A set looks like `uuid:1-64:tag:1,\nuuid2:1-5:9`.
 * - MariaDB: `domain-server-7`. The servers of a domain share its numbers. A list looks like `0-1-7,1-2-40`.
 */

/** The transactions of one source that a server has. */
export interface Progress {
  /** The server has every transaction up to this number. Parallel apply may leave a gap behind it. */
  readonly complete: bigint
  /** The server has no transaction beyond this number. */
  readonly highest: bigint
}

export type GtidSet = ReadonlyMap<string, Progress>

const INTERVAL = /^(\d+)(?:-(\d+))?(?:#\d+)?$/
const OF_MARIADB = /^(\d+-\d+)-(\d+)$/

/** Reads a set, a list, or the `uuid:7#thread` of `gtid_owned`. The intervals of a source rise, as the servers write them. */
export function parseGtids(text: string): GtidSet {
  const set = new Map<string, Progress>()
  const add = (source: string, first: bigint, last: bigint) => {
    const { complete, highest } = set.get(source) ?? { complete: 0n, highest: 0n }
    set.set(source, {
      complete: first <= complete + 1n && last > complete ? last : complete,
      highest: last > highest ? last : highest,
    })
  }

  for (const member of text.split(',')) {
    const [uuid = '', ...parts] = member.trim().split(':')
    const mariadb = parts.length === 0 ? OF_MARIADB.exec(uuid) : null
    // MariaDB commits the transactions of a domain in their order.
    if (mariadb !== null) add(mariadb[1]!, 1n, BigInt(mariadb[2]!))
    let source = uuid
    for (const part of parts) {
      const interval = INTERVAL.exec(part)
      if (interval === null) source = `${uuid}:${part}`
      else add(source, BigInt(interval[1]!), BigInt(interval[2] ?? interval[1]!))
    }
  }

  return set
}
