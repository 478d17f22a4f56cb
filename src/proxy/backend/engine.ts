/**
 * The proxy as an engine. PostgreSQL's own engine asks the servers for their positions. But the proxy has no pool: each
 * client has its own sockets. So the core gets a ticket in place of a connection, and the client brings the socket.
 */
import type { Node } from '../../core/cluster/node.js'
import type { Engine, EngineNode, Lease } from '../../core/execution/engine.js'
import type { PostgresNodeSpec } from '../../engines/postgres/config.js'
import type { PostgresNode } from '../../engines/postgres/connections/postgres-node.js'

export interface SocketLease extends Lease {
  cut(): void
}

/**
 * The core judges a read by what it knows of a server's present incarnation. The ticket names that incarnation, and the
 * read may use only a socket that was checked to lead there (rule 1 in ARCHITECTURE.md).
 */
export class Ticket implements SocketLease {
  readonly incarnation: string
  readonly writes: string | undefined
  /** Set by the read that uses the ticket. */
  holder: { cut(): void } | undefined

  constructor({ incarnation = '', role, lineage }: Node) {
    this.incarnation = incarnation
    this.writes = role === 'primary' ? lineage : undefined
  }

  release(): void {}

  cut(): void {
    this.holder?.cut()
  }
}

export interface ProxyNode extends EngineNode<SocketLease> {
  readonly spec: PostgresNodeSpec
  /** For the proxy's own questions. No statement of a client uses it. */
  readonly own: PostgresNode
}

export function proxyEngine(engine: Engine<PostgresNodeSpec, PostgresNode>): Engine<PostgresNodeSpec, ProxyNode> {
  return {
    authority: engine.authority,
    rerouteReasonOf: engine.rerouteReasonOf,
    history: ({ own }, ...rest) => engine.history!(own, ...rest),
    readLog: ({ own }, ...rest) => engine.readLog!(own, ...rest),
    connect(spec, cluster) {
      const own = engine.connect(spec, cluster)
      const { node } = own
      node.connectionsFor = () => undefined
      return {
        spec,
        node,
        own,
        take: () => new Ticket(node),
        acquired: async () => new Ticket(node),
        locate: () => Promise.reject(new Error('the proxy cannot read by a quorum')),
        cut: lease => lease.cut(),
        probe: timeoutMs => own.probe(timeoutMs),
        latest: timeoutMs => own.latest(timeoutMs),
        decide: (decision, timeoutMs) => own.decide(decision, timeoutMs),
        rest: () => own.rest(),
        renewProbe: () => own.renewProbe(),
        close: () => own.close(),
      }
    },
  }
}
