import type { Socket } from 'node:net'
import type pg from 'pg'
import { clearTimeout, setTimeout } from '../../../../core/time/timers.ts'
import type { Connection, Driver } from '../driver.ts'

/** How long a caller waits for the server to take a cancel request. */
export const CONFIRM_MS = 1_000
/** A slow request goes on for this long, because the statement would otherwise keep running. */
const CANCEL_TIMEOUT_MS = 10_000

/**
 * Sends the protocol's own cancel request for a connection. A pooler passes it on to the session that runs the
 * statement now. Resolves when the request has been handled. Rejects if that is not confirmed within `confirmMs`. The
 * request may still arrive then, so nobody else may get the connection.
 *
 * The request takes the same way as the connection: over TLS if that has TLS, and by the pool's own `stream` if there is
 * one. Its key lets anybody cancel the connection's statements, and a proxy may find the server only by the name in TLS.
 */
export function requestCancel(
  driver: Driver,
  connection: Connection,
  { stream }: pg.PoolOptions,
  confirmMs = CONFIRM_MS,
): Promise<void> {
  const { host, port, processID, secretKey, ssl, sslNegotiation } = connection as unknown as Cancellable
  const Request = (driver as unknown as { readonly Connection: new (config: object) => CancelRequest }).Connection
  const request = new Request({ ssl, sslNegotiation, stream: typeof stream === 'function' ? stream : undefined })
  let timer: NodeJS.Timeout
  return new Promise<void>((resolve, reject) => {
    const close = () => {
      clearTimeout(timer)
      request.stream.destroy()
    }
    timer = setTimeout(() => {
      reject(new Error(`the server has not confirmed the cancel request within ${confirmMs} ms, so the statement may still run`))
      request.stream.unref?.()
      timer = setTimeout(close, CANCEL_TIMEOUT_MS).unref()
    }, confirmMs)

    if (ssl && sslNegotiation !== 'direct') request.on('connect', () => request.requestSsl())
    request.on(ssl ? 'sslconnect' : 'connect', () => {
      // The server answers by closing the connection, and may do so abruptly.
      request._ending = true
      request.cancel(processID, secretKey)
    })
    request.on('error', error => {
      reject(error)
      close()
    })
    request.on('end', () => {
      resolve()
      close()
    })
    if (host.startsWith('/')) request.connect(`${host}/.s.PGSQL.${port}`)
    else request.connect(port, host)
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
