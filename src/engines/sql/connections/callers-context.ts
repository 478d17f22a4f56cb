/** Makes the callbacks and events of a cursor or a stream run in the asynchronous context of its caller. */
import { AsyncResource } from 'node:async_hooks'
import type { EventEmitter } from 'node:events'

/**
 * Runs all events of a connection's socket in the present context, until the returned function is called. The
 * connection must have no other user meanwhile.
 *
 * Binding the methods that the driver calls would not be enough: cursors listen to the connection themselves, and
 * streams of COPY listen to its socket.
 */
export function hearInThisContext(socket: EventEmitter | undefined): () => void {
  if (socket === undefined) return () => {}
  const { emit } = socket
  const context = new AsyncResource('tidemark:cursor')
  socket.emit = (...args) => context.runInAsyncScope(emit, socket, ...args)
  return () => {
    socket.emit = emit
  }
}

/** Binds a callback to the present context. Returns any other value as it is. */
export function inThisContext<T>(callback: T): T {
  return typeof callback === 'function' ? (AsyncResource.bind(callback as () => unknown) as T) : callback
}
