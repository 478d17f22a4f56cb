/**
 * One replica's answer to one request.
 *
 * The answer is held back until it is whole, or long. Until then the replica may fail, die or turn out to be unfit, and
 * the client notices nothing: another server gets the request. An error is the primary's to tell, since a replica
 * refuses some reads that the primary can run.
 *
 * **A row limit in a transaction** leaves a portal that the client may go on with. The replica's portal ends with the
 * request, and a new one would have another snapshot. So the replica is asked for one more row, and serves only if it has none.
 */
import { Reroute } from '../../../core/routing/reroute.ts'
import { queueMicrotask } from '../../../core/time/timers.ts'
import { isRetryable } from '../../../engines/postgres/driver/driver-errors.ts'
import type { Receiver, ServerConnection } from '../../backend/wire/server-connection.ts'
import { type InternalQuery, ownQuery, WireStep } from '../../backend/wire/step.ts'
import * as wire from '../../wire/index.ts'
import { type ErrorFields, FRONT, STATUS } from '../../wire/index.ts'
import type { Client } from '../state/client.ts'
import type { Request } from '../state/request-reader.ts'
import type { Needs } from '../state/servers.ts'
import { withSync } from './preparation.ts'

const HOLD_BYTES = 64 * 1024
const ONE_MORE_ROW = wire.message(FRONT.execute, '\0', wire.int32(1))

/** The read that waits for the answer. */
interface Reader {
  readonly client: Client
  readonly request: Request
  readonly isCancelled: boolean
  readonly needs: Needs
  readonly versionChecks: readonly string[] | undefined
  /** The held answer can be judged now, or the forwarded one has ended. */
  onAnswer(answer: ReplicaAnswer): void
}

export class ReplicaAnswer implements Receiver {
  readonly connection: ServerConnection
  isHeld = true
  isWhole = false
  hasError = false
  /** Whether the replica has refused the request because it writes. */
  writes = false
  /** Why the client must not get this answer. */
  failure: Reroute | undefined
  successor: ReplicaAnswer | undefined
  #predecessor: ReplicaAnswer | undefined
  readonly #reader: Reader
  readonly #client: Client
  /** Takes the row behind a row limit. */
  #more: InternalQuery | undefined
  #chunks: Buffer[] | undefined
  #changes: [step: WireStep, isDone: boolean][] | undefined
  #bytes = 0
  #isLeft = false

  constructor(reader: Reader, connection: ServerConnection) {
    this.#reader = reader
    this.#client = reader.client
    this.connection = connection
  }

  /** Whether the replica's portal may have rows that this answer lacks. */
  get isCutShort(): boolean {
    const more = this.#more
    return more !== undefined && (more.rows.length > 0 || more.error !== undefined || this.#bytes > HOLD_BYTES)
  }

  /** Whether the client expects no ReadyForQuery. */
  get #isFlushed(): boolean {
    return this.#reader.request.at(-1)!.type === FRONT.flush
  }

  /** Sends the request. `predecessor`: the last answer that is still on its way on this connection. */
  send(predecessor?: ReplicaAnswer): void {
    const { connection } = this
    const { request } = this.#reader
    this.#predecessor = predecessor
    if (predecessor === undefined) connection.receiver = this
    else predecessor.successor = this

    if (this.#reader.versionChecks !== undefined) this.#checkVersions(this.#reader.versionChecks)
    let steps = this.#client.statements.stepsFor(connection, request)
    if (this.#isFlushed) {
      steps = withSync(steps)
      steps.at(-1)!.internalQuery = { ...ownQuery(), settle: () => connection.isClosed || this.onReady() }
    }

    if (this.#client.transaction.canMove && request.at(-2)?.isPartial) {
      this.#more = ownQuery()
      steps = steps.toSpliced(-1, 0, Object.assign(WireStep.hidden(ONE_MORE_ROW), { internalQuery: this.#more }))
    }

    connection.send(steps)
  }

  /** The answer to the checks arrives before that to the request, which is then never forwarded if one has failed. */
  #checkVersions(checks: readonly string[]): void {
    const settle = () => {
      if (internalQuery.error !== undefined) this.failure ??= new Reroute('needs-primary', internalQuery.error, 'behind')
    }
    const internalQuery: InternalQuery = { ...ownQuery(), settle }
    this.connection.send([Object.assign(WireStep.hidden(wire.query(checks.join(';'))), { internalQuery })])
  }

  /** Gives the client all that has arrived, and the rest as it arrives. From now on no other server can take over. */
  forward(): void {
    const { transaction, output } = this.#client
    const chunks = this.#chunks ?? []
    this.isHeld = false
    this.#chunks = undefined
    if (this.#changes !== undefined) for (const [step, isDone] of this.#changes) this.onChange(step, isDone)
    transaction.noteRead(this.#reader.request)
    if (this.hasError) this.#failTransaction()
    output.write(chunks.length === 1 ? chunks[0]! : Buffer.concat(chunks))
  }

  /** Ends a forwarded answer whose connection was lost. */
  breakOff(): void {
    const client = this.#client
    if (!this.hasError && !this.#reader.isCancelled) client.context.countFailure('40001')
    if (this.connection.isInMessage) {
      client.end()
      return
    }
    this.#failTransaction()
    const message = wire.wireText(`the connection to the replica ${this.connection.node.id} was lost during the read`)
    // The code of a conflict with recovery: the connection is well, and another try may succeed.
    if (!this.hasError) client.output.write(wire.errorResponse({ severity: 'ERROR', code: '40001', message, hint: 'Try again.' }))
    this.hasError = true
    if (!this.#isFlushed) client.output.write(wire.readyForQuery(client.status))
  }

  /** The reader hears of it afterwards, since the caller may be in the middle of a change to the cluster or the session. */
  cut(): void {
    this.connection.cut()
    queueMicrotask(() => this.onProgress())
  }

  /** Frees the connection for the next request, or closes it if the server is still answering. */
  leave(): void {
    const { connection } = this
    this.#isLeft = true
    this.#predecessor = undefined
    if (connection.receiver === this) connection.receiver = undefined
    if (this.successor === undefined) connection.setPaused(false)
    if (this.isHeld) this.#client.statements.retract(connection, this.#reader.request)
    if (!this.isWhole) connection.cut()
  }

  #failTransaction(): void {
    this.#client.transaction.fail(this.#client.servers.primary?.status)
  }

  write(bytes: Buffer): void {
    if (!this.isHeld) this.#client.output.write(bytes)
    else if (this.#more === undefined || this.#bytes <= HOLD_BYTES) {
      if (this.#chunks === undefined) this.#chunks = [bytes]
      else this.#chunks.push(bytes)
      this.#bytes += bytes.length
    }
  }

  onChange(step: WireStep, isDone: boolean): void {
    if (!this.isHeld) this.#client.statements.change(step, isDone, this.#reader.needs.settings.values)
    else if (this.#changes === undefined) this.#changes = [[step, isDone]]
    else this.#changes.push([step, isDone])
  }

  /** Follows the retry rule of `core/execution/replica-errors.ts`. */
  onError({ code, message, severity }: ErrorFields): void {
    const error = Object.assign(new Error(`${code}: ${message}`), { code, severity })
    // The server's own copies of the request's statements may have other columns by now.
    if (code === '0A000')
      for (const { name } of this.#reader.request) if (name !== undefined) this.connection.expected.disown(name)
    this.hasError = true
    this.writes ||= code === '25006'
    if (!this.isHeld && code.startsWith('40')) this.#client.context.countFailure(code)
    if (!this.isHeld) this.#failTransaction()
    else if (isRetryable(error)) {
      const reason = code.startsWith('40') ? 'recovery-conflict' : 'needs-primary'
      this.failure ??= new Reroute(reason, error, this.writes ? 'primary-only' : 'replica-failed')
    }
  }

  onOtherColumns(): void {
    this.failure ??= new Reroute(
      'needs-primary',
      new Error('the prepared statement has different columns on the replica'),
      'replica-failed',
    )
    if (!this.isHeld) this.cut()
  }

  onReady(): number {
    this.isWhole = true
    const { status } = this.#client
    return status !== STATUS.idle && this.hasError ? STATUS.failed : status
  }

  onProgress(): void {
    this.#predecessor?.onProgress()

    const isLong = this.isHeld && this.#bytes > HOLD_BYTES && !this.hasError && this.#more === undefined
    if (!this.#isLeft && (this.isWhole || isLong || this.connection.isClosed)) this.#reader.onAnswer(this)
  }

  onClose(): void {
    this.#client.context.database.executor.context.monitor.nudge()
    this.onProgress()
  }
}
