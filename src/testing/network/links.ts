import { ConfigurationError } from '../../core/support/errors.ts'
import type { TestServer } from '../test-server.ts'
import { Link } from './link.ts'

/**
 * The network links of a cluster: one proxy in front of each node, which can delay or break connections. There are none
 * unless the cluster was started with `links: true`.
 */
export class Links {
  readonly #enabled: boolean
  readonly #links = new Map<string, Link>()

  constructor(enabled: boolean) {
    this.#enabled = enabled
  }

  /** Opens the link to a running server. */
  async open(server: TestServer): Promise<void> {
    if (this.#enabled) this.#links.set(server.name, await Link.open(() => server.port))
  }

  /** The port for clients: the link's, or the server's if there is no link. */
  portOf(server: TestServer): number {
    return this.#links.get(server.name)?.port ?? server.port
  }

  /** The link of a server. Throws if there is none. The error's message names `method`, which the caller has called. */
  get(server: TestServer, method: string): Link {
    const link = this.#links.get(server.name)
    if (link) return link
    throw new ConfigurationError(
      `${method}: this test cluster has no network links. Start it with startCluster({ links: true }).`,
    )
  }

  async close(): Promise<void> {
    await Promise.all([...this.#links.values()].map(link => link.close()))
  }
}
