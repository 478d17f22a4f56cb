/**
 * Signs that a replica which has every GTID may still return other rows than the primary. They prove no difference, so the read
 * pool keeps such a replica. Each reason ends with its sign, because only the operator knows whether the rows were repaired.
 */
import type { NodeView } from '../../../core/node/node-view.ts'
import type { Executed } from '../../../core/position/executed.ts'
import { MUST_MATCH } from './compared-variables.ts'
import type { Row } from './internal-queries.ts'

/** In words for an operator. `found` follows the replica's name. */
export interface Difference {
  readonly found: string
  readonly advice: string
}

/** Both arguments are the global variables of a server. */
export function variableDifferences(replica: Row, primary: Row): Difference[] {
  const differences: Difference[] = []

  // With MIXED, the server logs rows for a statement whose result could differ.
  if (primary.binlog_format === 'STATEMENT') {
    differences.push({
      found: 'repeats the statements of a primary with binlog_format = STATEMENT, where UUID() and the like give other values',
      advice: 'set binlog_format = ROW on the primary, and rebuild the replica if its rows differ',
    })
  }

  const skips = replica.replicate_events_marked_for_skip ?? 'REPLICATE'
  if (skips.toUpperCase() !== 'REPLICATE') {
    differences.push({
      found: `has replicate_events_marked_for_skip = ${skips}, so it lacks every write with skip_replication`,
      advice: 'set it to REPLICATE, and rebuild the replica if it has skipped a write',
    })
  }

  // String functions return NULL for a longer result. A larger limit is usual on replicas, which must take the primary's events.
  const hasSmallerPackets = Number(replica.max_allowed_packet) < Number(primary.max_allowed_packet)
  const differs = (name: string) => name in replica && name in primary && replica[name] !== primary[name]
  for (const name of [...MUST_MATCH.filter(differs), ...(hasSmallerPackets ? ['max_allowed_packet'] : [])]) {
    differences.push({
      found: `has ${name} = ${replica[name]}, and the primary ${primary[name]}`,
      advice: 'give both the same value',
    })
  }

  return differences
}

/** The origins of transactions that were committed on the replica itself. The members of a replication group share theirs. */
export function errantOrigins(replica: Executed, primary: Executed): string[] {
  const isUnknown = (origin: string) => !primary.highest.has(origin) && !primary.own.includes(origin)
  return replica.own.filter(origin => replica.highest.has(origin) && isUnknown(origin))
}

/** `first`: the lowest number of the origin that the primary lacks. */
export function errantAdvice(origin: string, first = 1n): string {
  const isOfMariadb = /^\d+-\d+$/.test(origin)
  const clear = isOfMariadb
    ? 'check that nothing needs its binary logs, and run on it: STOP REPLICA; RESET MASTER; START REPLICA'
    : `for each of their numbers, run on the primary: SET gtid_next = '${origin}:${first}'; BEGIN; COMMIT; SET gtid_next = 'AUTOMATIC'`
  return `rebuild the replica if its rows differ. They do not differ if the transactions changed no rows, or only loaded a dump of the primary. In that case, ${clear}`
}

function errantDifference(origin: string): Difference {
  return { found: `has errant transactions of ${origin}, which never reached the primary`, advice: errantAdvice(origin) }
}

export interface RowsFacts {
  /** The server's global variables. */
  readonly variables: Row
  /** `undefined`: the server has no GTIDs, or the address is balanced. */
  readonly executed: Executed | undefined
  readonly isReplica: boolean
}

export class RowsView implements NodeView {
  readonly database = ''
  readonly #facts: RowsFacts

  constructor(facts: RowsFacts) {
    this.#facts = facts
  }

  /** Whether these facts need no new view. Only the origins count, so a commit needs none. */
  isCurrent({ variables, executed, isReplica }: RowsFacts): boolean {
    const known = this.#facts
    const hasSameOrigins = executed === undefined || executed.highest.size === known.executed?.highest.size
    return variables === known.variables && isReplica === known.isReplica && hasSameOrigins
  }

  differenceFrom(primary: RowsView): string | undefined {
    const [own, other] = [this.#facts, primary.#facts]
    if (!own.isReplica) return undefined

    const errant = own.executed && other.executed ? errantOrigins(own.executed, other.executed) : []
    const [difference] = [...errant.map(errantDifference), ...variableDifferences(own.variables, other.variables)]
    return difference && `it ${difference.found}. To fix this: ${difference.advice}`
  }
}
