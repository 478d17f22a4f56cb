/** Keeps a response of Node's HTTP servers from reaching its client until the token store has the request's writes. */
import type { ServerResponse } from 'node:http'
import { Socket } from 'node:net'

const SENDERS = ['writeHead', 'flushHeaders', 'write', 'end'] as const

/** Everything that a held socket or response waits for. */
const holds = new WeakMap<object, Set<Promise<void>>>()

/** `until` must not reject. */
export function holdResponse(res: ServerResponse, until: Promise<void>): void {
  const socket = res.req?.httpVersionMajor === 1 ? res.req.socket : undefined
  if (socket instanceof Socket) holdSocket(socket, until)
  else void hold(res, until, deferCalls)
}

/** For a socket that carries only one client's messages. `until` must not reject. */
export function holdSocket(socket: Socket, until: Promise<void>): void {
  void hold(socket, until, corkSocket)
}

async function hold<T extends object>(target: T, until: Promise<void>, begin: (target: T) => () => void): Promise<void> {
  const earlier = holds.get(target)
  if (earlier !== undefined) return void earlier.add(until)

  const waits = new Set([until])
  holds.set(target, waits)
  const release = begin(target)

  for (const wait of waits) await wait
  holds.delete(target)
  release()
}

/** The response behaves as with a slow client, so no framework notices. `res.end()` would undo a plain `cork()`. */
function corkSocket(socket: Socket): () => void {
  socket.cork()
  const restore = override(socket, 'uncork', () => {})
  return () => {
    restore()
    while (socket.writableCorked > 0) socket.uncork()
  }
}

/** For a response without a socket of its own, as on HTTP/2 or behind a serverless adapter. */
function deferCalls(res: ServerResponse): () => void {
  const calls: (() => void)[] = []
  const restores: (() => void)[] = []
  let isHeld = true

  for (const name of SENDERS) {
    const original = res[name] as (...args: unknown[]) => unknown
    // Other middleware may wrap this method meanwhile, so it stays in place after the release.
    override(res, name, (...args: unknown[]) => {
      if (!isHeld) return original.apply(res, args)
      calls.push(() => original.apply(res, args))
      // Otherwise a framework would take the request for unanswered.
      restores.push(override(res, 'headersSent', true))
      if (name === 'end') restores.push(override(res, 'writableEnded', true))
      return name === 'write' ? true : res
    })
  }

  return () => {
    isHeld = false
    for (const restore of restores.reverse()) restore()
    try {
      for (const call of calls) call()
    } catch (error) {
      res.destroy(error as Error)
    }
  }
}

/** Returns the function that restores the property. */
function override(target: object, name: string, value: unknown): () => void {
  const own = Object.getOwnPropertyDescriptor(target, name)
  Object.defineProperty(target, name, { value, configurable: true, writable: true })
  return () => void (own === undefined ? Reflect.deleteProperty(target, name) : Object.defineProperty(target, name, own))
}
