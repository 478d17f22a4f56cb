/**
 * Knows whether the replicas convert times as the primary does. Container images load the time zone tables without the binary
 * log, so a replica may lack them or have older ones. CONVERT_TZ() then returns NULL or another time, without an error.
 *
 * The servers are asked only once a statement may need a zone. A server keeps a zone that it has loaded until it restarts, so
 * later queries ask only for a few of those that it lacked.
 */
import type { Cluster } from '../../../../core/cluster/cluster.ts'
import { inBackground } from '../../../../core/context/in-background.ts'
import type { OperatorLog } from '../../../../core/events/operator-log.ts'
import type { Node } from '../../../../core/node/node.ts'
import { describeError } from '../../../../core/support/describe-error.ts'
import type { Clock } from '../../../../core/time/clock.ts'
import { settleWithin } from '../../../../core/time/settle-within.ts'
import { isServerError } from '../../driver/driver-errors.ts'
import type { RunQuery } from '../../server/internal-queries.ts'
import { queryZones, zoneNames } from '../../server/zone-query.ts'

const PAUSE_MS = 2_000
const ZONES_PER_RECHECK = 8
/** How long reads wait for a server's first answer. Then the primary serves. */
const AWAITED_MS = 1_000

export interface TimeZonesContext {
  readonly cluster: Cluster
  readonly clock: Clock
  readonly log: OperatorLog
  /** Runs `work` on a connection of Tidemark's own. */
  onServer(node: Node, work: (query: RunQuery) => Promise<void>): Promise<void>
}

/** The zones of one incarnation of a server. */
class ServerZones {
  readonly incarnation: string | undefined
  readonly checksums = new Map<string, string>()
  /** The same for two servers with the same zones. `undefined`: the server has not answered yet. */
  key: string | undefined
  dueAt = Number.NEGATIVE_INFINITY
  /** Settles when the first answer has come, or is late. */
  awaited: Promise<unknown> | undefined
  #lacking = zoneNames()

  constructor(incarnation: string | undefined) {
    this.incarnation = incarnation
  }

  async update(query: RunQuery): Promise<void> {
    if (this.key !== undefined && !(await this.#hasNewZone(query))) return

    for (const [name, checksum] of await queryZones(query, this.#lacking)) this.checksums.set(name, checksum)
    this.#lacking = this.#lacking.filter(name => !this.checksums.has(name))
    this.key = [...this.checksums].sort().join()
  }

  async #hasNewZone(query: RunQuery): Promise<boolean> {
    const asked = this.#lacking.splice(0, ZONES_PER_RECHECK)
    this.#lacking.push(...asked)
    return asked.length > 0 && (await queryZones(query, asked)).size > 0
  }
}

export class TimeZones {
  readonly #context: TimeZonesContext
  readonly #servers = new WeakMap<Node, ServerZones>()
  /** The last primary, which still counts while there is none. */
  #primary: Node | undefined

  constructor(context: TimeZonesContext) {
    this.#context = context
  }

  /** Asks the servers that are due. Returns a promise if a read should wait for a first answer. It never rejects. */
  refresh(): Promise<void> | undefined {
    const { cluster, clock } = this.#context
    this.#primary = cluster.primary ?? this.#primary

    const awaited: Promise<unknown>[] = []
    for (const node of cluster.nodes.filter(({ usable }) => usable)) {
      const zones = this.#zonesOf(node) ?? this.#add(node)
      if (clock.now() >= zones.dueAt) inBackground(() => this.#update(node, zones))
      if (zones.awaited !== undefined) awaited.push(zones.awaited)
    }
    return awaited.length === 0 ? undefined : Promise.all(awaited).then(() => {})
  }

  /** How the usable replicas compare with the primary. While the primary is down, an unknown answer keeps no read waiting for it. */
  compare(): 'same' | 'different' | 'unknown' {
    const { cluster } = this.#context
    if (cluster.nodes.length === 1) return 'same'

    const primary = this.#primary && this.#zonesOf(this.#primary)
    let isKnown = primary?.key !== undefined

    for (const node of cluster.nodes) {
      const own = node.usable && node !== this.#primary ? this.#zonesOf(node) : primary
      if (own?.key === undefined) isKnown = false
      else if (primary?.key !== undefined && own.key !== primary.key) return this.#report(node, own, primary)
    }
    return isKnown || !cluster.writable ? 'same' : 'unknown'
  }

  #zonesOf(node: Node): ServerZones | undefined {
    const zones = this.#servers.get(node)
    return node.balanced || zones?.incarnation === node.incarnation ? zones : undefined
  }

  #add(node: Node): ServerZones {
    const zones = new ServerZones(node.incarnation)
    this.#servers.set(node, zones)
    return zones
  }

  #update(node: Node, zones: ServerZones): void {
    const { clock, log, onServer } = this.#context
    const isFirst = zones.dueAt === Number.NEGATIVE_INFINITY
    zones.dueAt = Number.POSITIVE_INFINITY

    const done = onServer(node, query => zones.update(query))
      .catch(error => {
        if (zones.key === undefined && isServerError(error)) log.once('no-time-zones', `${NO_ANSWER}: ${describeError(error)}`)
      })
      .then(() => {
        zones.dueAt = clock.now() + PAUSE_MS
      })
    if (!isFirst) return

    zones.awaited = settleWithin(clock, AWAITED_MS, () => done).then(() => {
      zones.awaited = undefined
    })
  }

  #report({ id }: Node, own: ServerZones, primary: ServerZones): 'different' {
    this.#context.log.once({ kind: 'time-zones', subject: id }, () => {
      const names = [...primary.checksums.keys(), ...own.checksums.keys()]
      const name = names.find(each => own.checksums.get(each) !== primary.checksums.get(each))
      const advice =
        name === 'SYSTEM'
          ? 'Run both servers in the same system time zone'
          : 'Load the same tables on both with mysql_tzinfo_to_sql, and restart a server that had older ones'
      return `${ON_PRIMARY}, because it and ${id} differ in the time zone ${name}. ${advice}`
    })
    return 'different'
  }
}

const ON_PRIMARY = 'the primary serves reads with CONVERT_TZ(), views and read-only transactions'
const NO_ANSWER = 'the primary serves reads with CONVERT_TZ() and views, because a server does not report its time zones'
