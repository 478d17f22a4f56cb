import type { Socket } from 'node:net'
import type pg from 'pg'
import { clearTimeout, setTimeout } from '../../../core/support/timers.js'
import type { Connection, Driver } from './driver.js'

/** The time limit of a cancel request. */
const CANCEL_TIMEOUT_MS = 1_000

/**
 * Sends the protocol's own cancel request for a connection. A pooler passes it on to the session that runs the
 * statement now. Resolves when the request has been handled, or after the time limit. Rejects when it could not be
 * sent.
 *
 * The request takes the same way as the connection: over TLS if that has TLS, and by the pool's own `stream` if there is
 * one. Its key lets anybody cancel the connection's statements, and a proxy may find the server only by the name in TLS.
 */
export function requestCancel(driver: Driver, connection: Connection, { stream }: pg.PoolOptions): Promise<void> {
  const { host, port, processID, secretKey, ssl, sslNegotiation } = connection as unknown as Cancellable
  const Request = (driver as unknown as { readonly Connection: new (config: object) => CancelRequest }).Connection
  const request = new Request({ ssl, sslNegotiation, stream: typeof stream === 'function' ? stream : undefined })
  const timer = setTimeout(() => request.stream.destroy(), CANCEL_TIMEOUT_MS)
  return new Promise<void>((resolve, reject) => {
    if (ssl && sslNegotiation !== 'direct') request.on('connect', () => request.requestSsl())
    request.on(ssl ? 'sslconnect' : 'connect', () => {
      // The server answers by closing the connection, and may do so abruptly.
      request._ending = true
      request.cancel(processID, secretKey)
    })
    request.on('error', reject)
    request.on('end', () => resolve())
    if (host.startsWith('/')) request.connect(`${host}/.s.PGSQL.${port}`)
    else request.connect(port, host)
  }).finally(() => {
    clearTimeout(timer)
    request.stream.destroy()
  })
}

interface Cancellable {
  readonly host: string
  readonly port: number
  readonly processID: number
  readonly secretKey: unknown
  readonly ssl: unknown
  readonly sslNegotiation: string
}

interface CancelRequest {
  readonly stream: Socket
  /** Makes the driver ignore a reset of the socket. */
  _ending: boolean
  requestSsl(): void
  connect(portOrPath: number | string, host?: string): void
  cancel(processID: number, secretKey: unknown): void
  on(event: 'connect' | 'sslconnect' | 'end' | 'error', listener: (error?: unknown) => void): void
}
