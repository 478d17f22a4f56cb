/** The client object that `connect()` gives to an application inside a session. */
import { EventEmitter } from 'node:events'
import type { Connection, Driver } from '../driver.js'
import { Checkout } from './checkout.js'
import type { CheckoutOptions } from './checkout-options.js'

type Listener = readonly [event: string, listener: (message: unknown) => void]

/** A checked-out client. It gets a connection of its own only when a statement needs that: see {@link Checkout}. */
export class RoutedClient extends EventEmitter {
  readonly #checkout: Checkout
  /** Listeners on the connection that the client keeps. They emit the connection's events on the client, too. */
  #forwarders: readonly Listener[] | undefined
  #heard: Connection | undefined
  #isEnded = false
  readonly query: Checkout['query']
  readonly release: Checkout['release']
  readonly setTypeParser: Checkout['setTypeParser']
  readonly getTypeParser: Checkout['getTypeParser']
  readonly escapeIdentifier: Driver['escapeIdentifier']
  readonly escapeLiteral: Driver['escapeLiteral']

  constructor(options: CheckoutOptions) {
    super()
    const onTie = (connection: Connection | undefined) => this.#listenTo(connection)
    this.#checkout = new Checkout({ ...options, onTie, onDrain: () => this.emit('drain') })
    const { query, release, setTypeParser, getTypeParser } = this.#checkout
    this.query = query
    const releaseUnlessEnded: typeof release = error => (this.#isEnded ? undefined : release(error))
    this.release = releaseUnlessEnded
    this.setTypeParser = setTypeParser
    this.getTypeParser = getTypeParser
    this.escapeIdentifier = options.driver.escapeIdentifier
    this.escapeLiteral = options.driver.escapeLiteral
  }

  /**
   * Releases the client, and closes the connection that it keeps. Some libraries call `end()` on a pool's client, as if
   * it were a connection of their own. As with the driver, unfinished statements fail, and `release()` may follow.
   */
  async end(callback?: () => void): Promise<void> {
    const checkout = this.#checkout
    const connection = checkout.isReleased ? undefined : checkout.connection
    const isOpen = connection?.connection?.stream?.destroyed === false
    // The server frees the connection's locks before it closes the socket.
    const closed = isOpen && new Promise<void>(resolve => connection.once('end', resolve))
    // A connection that has ended before has emitted the event itself.
    const emitsEnd = !this.#isEnded && (isOpen || connection === undefined)
    this.#isEnded = true
    if (!checkout.isReleased) checkout.release(checkout.isBusy || connection !== undefined || undefined)
    await Promise.all([checkout.settled, closed])
    if (emitsEnd) this.emit('end')
    callback?.()
  }

  /** Does nothing: the client takes connections when its statements need them. */
  async connect(callback?: (error?: Error) => void): Promise<void> {
    callback?.()
  }

  ref(): void {}
  unref(): void {}

  /** The id of the server process behind the connection that the client keeps. `null` if it keeps none. */
  get processID(): number | null {
    return this.#checkout.connection?.processID ?? null
  }

  getTransactionStatus(): 'I' | 'T' | 'E' | null {
    return this.#checkout.connection?.getTransactionStatus?.() ?? 'I'
  }

  #listenTo(connection: Connection | undefined): void {
    this.#forwarders ??= this.#makeForwarders()
    const heard: EventEmitter | undefined = this.#heard
    this.#heard = connection
    for (const [event, listener] of this.#forwarders) {
      heard?.removeListener(event, listener)
      ;(connection as EventEmitter | undefined)?.on(event, listener)
    }
  }

  #makeForwarders(): readonly Listener[] {
    const forward = (event: string): Listener => [event, message => this.#isEnded || this.emit(event, message)]
    // An "error" event without a listener throws. The statements on a broken connection fail in any case.
    const error: Listener = ['error', message => !this.#isEnded && this.listenerCount('error') > 0 && this.emit('error', message)]
    return [forward('notification'), forward('notice'), forward('end'), error]
  }
}
