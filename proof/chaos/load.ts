/**
 * The clients: known users with two devices each, and visitors without a login. Some visitors ask for monotonic reads, or for
 * `latest`. Readers without a token ask for `latest`, and read the keys that everybody writes. Some writers and readers have
 * commit wait, on keys of their own. With proxies, no client has a token or a login, and all others get `latest`.
 */
import type { Random } from '../random.ts'
import { Device, type DeviceOptions } from './device.ts'
import type { Trace } from './trace.ts'

const USERS = 4
const STRANGERS = 9
const READERS = 3
/** Keys that all clients write. */
const SHARED = ['shared 1', 'shared 2', 'shared 3']
/** Keys that only the clients with commit wait write. */
const WAITED = ['waited 1', 'waited 2']

const OWN = (name: string) => [`${name} a`, `${name} b`]
const users = Array.from({ length: USERS }, (_, i) => `user ${i + 1}`)
const strangers = Array.from({ length: STRANGERS }, (_, i) => `stranger ${i + 1}`)

/** All keys of the run. */
export const KEYS = [...SHARED, ...WAITED, ...[...users, ...strangers].flatMap(OWN)]

export class Load {
  readonly #devices: readonly Device[]
  readonly #end = new AbortController()
  #running: Promise<unknown> = Promise.resolve()

  constructor(origins: readonly string[], fetch: typeof globalThis.fetch, random: Random, trace: Trace, withProxies: boolean) {
    const device = (options: Pick<DeviceOptions, 'name' | 'user' | 'guarantee' | 'carrier'>, keys?: readonly string[]) =>
      new Device({
        ...options,
        keys: keys ?? (options.carrier === 'no token' ? SHARED : [...OWN(options.user ?? options.name), ...SHARED]),
        ...(withProxies && {
          user: undefined,
          guarantee: options.guarantee === 'commit-wait' ? 'commit-wait' : 'latest',
          carrier: options.carrier === 'no token' ? 'no token' : 'proxy',
        }),
        origins,
        fetch,
        random: random.fork(),
        trace,
      })
    this.#devices = [
      // A token store keeps writes, not reads. So monotonic reads hold for one device only.
      ...users.flatMap(user => [
        device({ name: `${user}, phone`, user, guarantee: 'read-your-writes', carrier: 'header' }),
        device({ name: `${user}, laptop`, user, guarantee: 'read-your-writes', carrier: 'cookie' }),
      ]),
      ...strangers.map((name, i) =>
        device({
          name,
          guarantee: i === STRANGERS - 1 ? 'latest' : i % 2 === 0 ? 'read-your-writes' : 'monotonic-reads',
          carrier: i % 4 < 2 ? 'cookie' : 'header',
        }),
      ),
      ...Array.from({ length: READERS }, (_, i) => device({ name: `reader ${i + 1}`, guarantee: 'latest', carrier: 'no token' })),
      // The writers' tokens serve only to tell them of lost writes.
      ...(['header', 'cookie', 'no token', 'no token'] as const).map((carrier, i) =>
        device({ name: `commit wait ${i + 1}`, guarantee: 'commit-wait', carrier }, WAITED),
      ),
    ]
  }

  start(): void {
    this.#running = Promise.all(this.#devices.map(device => device.use(this.#end.signal)))
    // `stop` awaits the same promise and reports its error.
    this.#running.catch(() => {})
  }

  /** Stops the load, and waits until every device has its last answer. */
  async stop(): Promise<void> {
    this.#end.abort()
    await this.#running
  }

  async lookOnceMore(): Promise<void> {
    await Promise.all(this.#devices.map(device => device.lookOnceMore()))
  }
}
