/** Connections to a server for single queries that Tidemark itself needs, not the application. */
import type pg from 'pg'
import type { Clock } from '../../../core/support/clock.js'
import { inBackground } from '../../../core/support/in-background.js'
import { connectClient, type Driver, destroy } from './driver.js'

export interface OwnQueryOptions {
  readonly signal?: AbortSignal
  /** Whether the query keeps the process alive. Default true. */
  readonly keepAlive?: boolean
}

/**
 * Runs `work` on a new connection and closes it afterwards. So Tidemark's own queries take no connection from the
 * application.
 *
 * Rejects with the error of `work`, with a time-out after `timeoutMs`, or with the signal's reason. The connection is
 * closed by then.
 */
export async function onOwnConnection<T>(
  driver: Driver,
  config: pg.ClientConfig,
  timeoutMs: number,
  clock: Clock,
  work: (client: pg.Client) => Promise<T>,
  { signal, keepAlive = true }: OwnQueryOptions = {},
): Promise<T> {
  signal?.throwIfAborted()
  const client = new driver.Client(config)
  client.on('error', () => {})
  let giveUp = (_reason: unknown) => {}
  const givenUp = new Promise<never>((_, reject) => {
    giveUp = reject
  })
  const timer = clock.setTimer(() => giveUp(new Error(`no answer within ${timeoutMs} ms`)), timeoutMs, { keepAlive })
  const abort = () => giveUp(signal?.reason)
  signal?.addEventListener('abort', abort)
  const answer = async () => {
    await connectClient(client)
    if (!keepAlive) (client as pg.Client & { unref(): void }).unref()
    return work(client)
  }
  try {
    const result = await Promise.race([inBackground(answer), givenUp])
    // An orderly end, so that the server logs no error. The server may fall silent even now, so the deadline still
    // counts.
    await Promise.race([client.end(), givenUp]).catch(() => {})
    return result
  } finally {
    timer.cancel()
    signal?.removeEventListener('abort', abort)
    destroy(client)
  }
}
