/**
 * Opens a socket without TLS whose reads are cheap.
 *
 * By default Node allocates 64 KiB for each read, and shrinks that afterwards. With `onread`, all sockets share one buffer.
 * The bytes are copied out before anything else runs: otherwise a client could get those of another.
 */
import { connect, type NetConnectOpts, type Socket } from 'node:net'

const buffer = Buffer.allocUnsafeSlow(64 * 1024)

/** The socket emits `data`, and can be paused and read, like any other. */
export function connectPlain(address: NetConnectOpts): Socket {
  const callback = (length: number, shared: Uint8Array): boolean => {
    const chunk = Buffer.allocUnsafe(length)
    ;(shared as Buffer).copy(chunk, 0, 0, length)
    // A paused socket must stay silent, and no chunk may overtake another.
    if (!socket.readableFlowing || socket.readableLength > 0) return socket.push(chunk)
    socket.emit('data', chunk)
    return true
  }
  const socket = connect({ ...address, onread: { buffer, callback } })
  return socket
}
