import { Link, type TargetPort } from '../network/link.ts'

/**
 * The simulated network between two regions. All connections between them lead through its links. A link is a port that
 * forwards to a server.
 */
export class Route {
  readonly #links = new Map<string, Promise<Link>>()
  readonly #open: Link[] = []
  #roundTripMs = 0
  #broken = false
  #closed = false

  /** Returns the port of the link called `name`, which forwards to `targetPort`. Opens the link if there is none yet. */
  async port(name: string, targetPort: TargetPort): Promise<number> {
    let link = this.#links.get(name)
    if (link === undefined) {
      link = this.#create(targetPort)
      this.#links.set(name, link)
      // The next caller tries again.
      link.catch(() => this.#links.delete(name))
    }
    return (await link).port
  }

  distance(roundTripMs: number): void {
    this.#roundTripMs = roundTripMs
    for (const link of this.#open) link.delay(roundTripMs)
  }

  break(): void {
    this.#broken = true
    for (const link of this.#open) link.halfOpen()
  }

  /** Ends `break`. The delay of `distance` stays. */
  heal(): void {
    if (!this.#broken) return
    this.#broken = false
    for (const link of this.#open) {
      link.heal()
      link.delay(this.#roundTripMs)
    }
  }

  async close(): Promise<void> {
    this.#closed = true
    await Promise.all(this.#open.map(link => link.close()))
  }

  async #create(targetPort: TargetPort): Promise<Link> {
    const link = await Link.open(targetPort)
    this.#open.push(link)
    link.delay(this.#roundTripMs)
    if (this.#broken) link.halfOpen()
    if (this.#closed) await link.close()
    return link
  }
}
