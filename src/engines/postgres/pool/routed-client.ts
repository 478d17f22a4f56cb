/** The client object that `connect()` gives to an application inside a session. */
import { EventEmitter } from 'node:events'
import type pg from 'pg'
import { ClientEvents, type Listener } from '../driver/clients/client-events.ts'
import { secretKeyOf, showFields, unconnectedClient, unconnectedWire, wireOf } from '../driver/clients/client-fields.ts'
import { type Connection, type Driver, isDestroyed } from '../driver/driver.ts'
import { Checkout } from './checkout.ts'
import type { CheckoutOptions } from './checkout-options.ts'

const FORWARDED = ['notification', 'notice', 'end', 'error']

/** A checked-out client. It gets a connection of its own only when a statement needs that: see {@link Checkout}. */
export class RoutedClient extends EventEmitter {
  readonly #checkout: Checkout
  readonly #events = new ClientEvents(this, FORWARDED, () => this.#checkout.outlivesConnection)
  readonly #driver: Driver
  readonly #primary: pg.Pool
  /** What `connection` shows while the client keeps none. */
  #unconnected: object | undefined
  #isEnded = false
  readonly query: Checkout['query']
  readonly release: Checkout['release']
  readonly setTypeParser: Checkout['setTypeParser']
  readonly getTypeParser: Checkout['getTypeParser']
  readonly escapeIdentifier: Driver['escapeIdentifier']
  readonly escapeLiteral: Driver['escapeLiteral']

  static {
    showFields(RoutedClient.prototype, client => {
      return client.#checkout.connection ?? unconnectedClient(client.#driver, client.#primary.options)
    })
  }

  static checkoutOf(client: object): Checkout | undefined {
    return #checkout in client ? client.#checkout : undefined
  }

  /** `primary`: the pool of the primary. While the client keeps no connection, its fields are those of that pool's clients. */
  constructor(options: CheckoutOptions, primary: pg.Pool) {
    super()
    this.#driver = options.driver
    this.#primary = primary
    const onHold = (connection: Connection | undefined) => this.#events.listenTo(this.#isEnded ? undefined : connection)
    const onBroken = (error: unknown) => this.#isEnded || this.#events.emitLoss(error)
    this.#checkout = new Checkout({ ...options, onHold, onBroken, onDrain: () => this.#events.emit('drain') })
    this.#events.checkedOut(this.#checkout.notified)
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
  end(callback?: () => void): Promise<void> | undefined {
    const ended = this.#end()
    if (callback === undefined) return ended
    void ended.then(() => callback())
    return undefined
  }

  async #end(): Promise<void> {
    const checkout = this.#checkout
    const connection = checkout.isReleased ? undefined : checkout.connection
    const isOpen = connection !== undefined && !isDestroyed(connection)
    // The server frees the connection's locks before it closes the socket.
    const closed = isOpen && new Promise<void>(resolve => connection.once('end', resolve))
    // A connection that has ended before has emitted the event itself.
    const emitsEnd = !this.#isEnded && (isOpen || connection === undefined)
    this.#isEnded = true
    this.#events.listenTo(undefined)
    if (!checkout.isReleased) checkout.release(checkout.isBusy || connection !== undefined || undefined)
    await Promise.all([checkout.settled, closed])
    if (emitsEnd) this.emit('end')
  }

  /** Does nothing: the client takes connections when its statements need them. */
  async connect(callback?: (error?: Error) => void): Promise<void> {
    callback?.()
  }

  ref(): void {}
  unref(): void {}

  /** See {@link Checkout.processID}. */
  get processID(): number {
    return this.#checkout.processID
  }

  /** The key of the protocol's own cancel request. Such a request works only while the client keeps a connection to the primary. */
  get secretKey(): unknown {
    return this.#checkout.isOnPrimary ? secretKeyOf(this.#checkout.connection!) : 0
  }

  get readyForQuery(): boolean {
    return !this.#checkout.isBusy
  }

  get connection(): object {
    const { connection } = this.#checkout
    if (connection === undefined) this.#unconnected ??= unconnectedWire(this.#driver)
    return connection === undefined ? this.#unconnected! : wireOf(connection)
  }

  getTransactionStatus(): 'I' | 'T' | 'E' | null {
    return this.#checkout.transactionStatus
  }

  override on(event: string | symbol, listener: Listener): this {
    this.#events.add('on', event, listener)
    return this
  }

  override addListener(event: string | symbol, listener: Listener): this {
    return this.on(event, listener)
  }

  override prependListener(event: string | symbol, listener: Listener): this {
    this.#events.add('prependListener', event, listener)
    return this
  }
}
