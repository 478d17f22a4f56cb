/**
 * Libraries cancel a statement by `KILL QUERY <threadId>` on another connection. A checked-out connection whose reads
 * go to replicas has no thread on the primary. So it shows a virtual thread ID, and the pools of this process understand it.
 */
import type { Request } from '../driver/request.ts'

type Cancel = (terminate: boolean) => Promise<void>

/** A server's own ids begin at 1. It cuts an id to 32 bits, so a greater virtual ID could name a real thread. */
const FIRST = 0xf000_0000
const COUNT = 0x0fff_ffff
const KILL = /^\s*kill\s+(query\s+|connection\s+)?'?(\d+|\?)'?\s*;?\s*$/i

const connections = new Map<number, Cancel>()
let made = 0

export function newVirtualThreadId(cancel: Cancel): number {
  const id = FIRST + (made++ % COUNT)
  connections.set(id, cancel)
  return id
}

export function dropVirtualThreadId(id: number): void {
  connections.delete(id)
}

/**
 * Carries out a KILL for a virtual ID, and returns a request that answers it. Returns any other request as it is. The KILL
 * must not wait for a connection, because the statement that it ends may be ahead of it in the same queue.
 */
export function interceptKill(request: Request & { readonly values: unknown }): Request {
  const [, kind, id] = (connections.size > 0 && KILL.exec(request.sql)) || []
  const cancel = id && connections.get(Number(id === '?' ? [request.values].flat()[0] : id))
  if (!cancel) return request

  const cancelling = cancel(!/^query/i.test(kind ?? ''))
  cancelling.catch(() => {})
  return { sql: request.sql, send: (connection, done) => cancelling.then(() => void connection.query('DO 0', done), done) }
}
