import { once } from 'node:events'
import { connect, createServer, type Server, type Socket } from 'node:net'
import { type LinkConditions, LinkConnection } from './link-connection.ts'
import { ReservedPorts } from './reserved-ports.ts'

const HOST = '127.0.0.1'
const PORT_ATTEMPTS = 20

/**
 * Returns the port of the server behind a link (a proxy that simulates network faults). The link calls this for each
 * new connection. If the promise rejects, the link resets the connection.
 */
export type TargetPort = () => number | Promise<number>

type BeginsDelay = (request: Buffer) => boolean

/**
 * A proxy in front of one server, which simulates a slow or broken network. Clients connect to the link's own port, which
 * never changes. The link passes their data on to the server's port.
 *
 * If the server is down, the link accepts a connection and resets it at once. The link and its connections do not keep the
 * process alive.
 */
export class Link {
  readonly port: number
  readonly #server: Server
  readonly #targetPort: TargetPort
  readonly #beginsDelay: BeginsDelay | undefined
  readonly #connections = new Set<LinkConnection>()
  /** Clients that wait for the target's port. */
  readonly #waiting = new Set<Socket>()
  #delayMs = 0
  #bytesPerSecond = Number.POSITIVE_INFINITY
  #state: 'whole' | 'cut' | 'half-open' = 'whole'

  /** With `beginsDelay`, a connection has no delay until it has carried a request for which this returns true. */
  static async open(targetPort: TargetPort, beginsDelay?: BeginsDelay): Promise<Link> {
    for (let attempt = 1; ; attempt++) {
      // `allowHalfOpen`: each direction ends by itself, after all data on its way.
      const server = createServer({ allowHalfOpen: true }).unref()
      const ports = new ReservedPorts()
      const port = await ports.reserveAny()
      try {
        await once(server.listen({ port, host: HOST, exclusive: true }), 'listening')
        return new Link(server, port, targetPort, beginsDelay)
      } catch (error) {
        // A program that knows nothing of the reservation may have taken the port.
        if ((error as NodeJS.ErrnoException).code !== 'EADDRINUSE' || attempt === PORT_ATTEMPTS) throw error
      } finally {
        // A link listens for as long as it lives, which keeps its port.
        ports.releaseAll()
      }
    }
  }

  private constructor(server: Server, port: number, targetPort: TargetPort, beginsDelay: BeginsDelay | undefined) {
    this.#beginsDelay = beginsDelay
    this.port = port
    this.#server = server
    this.#targetPort = targetPort
    server.on('connection', client => void this.#accept(client))
  }

  /** Adds half of `ms` to each direction. */
  delay(ms: number): void {
    this.#delayMs = ms
    this.#changed()
  }

  /** Limits the answers on each connection. */
  slow(bytesPerSecond: number): void {
    this.#bytesPerSecond = bytesPerSecond
    this.#changed()
  }

  cut(): void {
    this.#state = 'cut'
    for (const connection of this.#connections) connection.destroy()
    for (const client of this.#waiting) client.resetAndDestroy()
  }

  halfOpen(): void {
    this.#state = 'half-open'
    this.#changed()
  }

  heal(): void {
    this.#state = 'whole'
    this.#delayMs = 0
    this.#bytesPerSecond = Number.POSITIVE_INFINITY
    for (const connection of this.#connections) if (connection.damaged) connection.destroy()
    this.#changed()
  }

  async close(): Promise<void> {
    this.cut()
    await new Promise(resolve => this.#server.close(resolve))
  }

  async #accept(client: Socket): Promise<void> {
    client.unref().on('error', () => undefined)
    this.#waiting.add(client)
    const port = await this.#findPort()
    this.#waiting.delete(client)
    if (client.destroyed) return

    if (this.#state === 'cut' || port === undefined) {
      client.resetAndDestroy()
      return
    }

    const server = this.#state === 'whole' ? connect({ port, host: HOST, allowHalfOpen: true }) : undefined
    const beginsDelay = this.#beginsDelay
    let delayed = !beginsDelay
    const conditions = () => this.#conditions(delayed)
    const connection = new LinkConnection(client, server, conditions, () => this.#connections.delete(connection))
    this.#connections.add(connection)
    // This listener comes after the connection's, so the request itself is not delayed.
    if (beginsDelay) {
      client.on('data', (request: Buffer) => {
        delayed ||= beginsDelay(request)
      })
    }
  }

  async #findPort(): Promise<number | undefined> {
    try {
      return await this.#targetPort()
    } catch {
      return undefined
    }
  }

  #conditions(delayed: boolean): LinkConditions {
    const common = { delayMs: delayed ? this.#delayMs / 2 : 0, swallow: this.#state === 'half-open' }
    const requests = { ...common, bytesPerSecond: Number.POSITIVE_INFINITY }
    return { requests, answers: { ...common, bytesPerSecond: this.#bytesPerSecond } }
  }

  #changed(): void {
    for (const connection of this.#connections) connection.changed()
  }
}
