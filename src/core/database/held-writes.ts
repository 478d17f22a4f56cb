/** Tells the operator which server costs each write the whole bound of commit wait, and when that is over. */
import type { Cluster } from '../cluster/cluster.js'
import type { Node } from '../cluster/node.js'
import { type Events, listen } from '../events/events.js'
import { COMMIT_WAIT } from '../execution/commit-wait.js'
import type { Clock } from '../support/clock.js'
import { HYSTERESIS_DEFAULTS } from '../support/hysteresis.js'
import type { OperatorLog } from './operator-log.js'

/** A replica that only lags is named after so many writes in a row. One that cannot be used is named at once. */
const WRITES_IN_A_ROW = 5

interface Delays {
  inARow: number
  lastAt: number
  isTold: boolean
}

/** Begins to watch the holds of writes. Returns the function that ends this. */
export function tellHeldWrites(cluster: Cluster, boundMs: number, clock: Clock, log: Pick<OperatorLog, 'info' | 'warn'>) {
  const known = new WeakMap<Node, Delays>()
  const look = ({ policy, lacking }: Events['tidemark:acknowledged']) => {
    if (policy !== COMMIT_WAIT) return
    for (const node of cluster.nodes) {
      const delays = known.get(node)
      if (lacking?.includes(node.id)) {
        const next = { inARow: (delays?.inARow ?? 0) + 1, lastAt: clock.now(), isTold: delays?.isTold === true }
        known.set(node, next)
        if (next.isTold || (node.usable && !node.balanced && next.inARow < WRITES_IN_A_ROW)) continue
        next.isTold = true
        log.warn(`commit wait holds each write for the whole ${boundMs} ms, because ${node.id} ${whyHeld(node)}`)
      } else if (delays !== undefined) {
        delays.inARow = 0
        if (clock.now() - delays.lastAt < HYSTERESIS_DEFAULTS.holdMs) continue
        known.delete(node)
        if (delays.isTold) log.info(`${node.id} applies writes within the bound of commit wait again`)
      }
    }
  }
  return listen(cluster.name, { 'tidemark:acknowledged': look })
}

function whyHeld({ balanced, usable, problem }: Node): string {
  if (balanced) return 'leads to several servers. List each server separately'
  if (usable) return 'lags by more than that. Look for paused replay, a long query on it, or a broken connection to its primary'
  return `cannot be used. Repair it, or stop it and remove it. Reason: ${problem?.reason}`
}
