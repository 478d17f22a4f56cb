import type { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import type { Node } from '../../../core/node/node.ts'

/** Updates `NodeHealth.lacksHandshake` for a new connection of the monitor. An application's own `stream` may have no handshake. */
export function watchHandshake(node: Node, stream: Duplex | undefined): void {
  node.health.setLacksHandshake((stream as Socket | undefined)?.connecting === true)
  if (!node.health.lacksHandshake) return

  stream?.once('connect', () => {
    node.health.setLacksHandshake(false)
  })
}
