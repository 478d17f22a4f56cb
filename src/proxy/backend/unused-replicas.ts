/** Tells the operator why replicas serve nothing. Every read succeeds then, so nothing else would show it. */
import type { Cluster } from '../../core/cluster/cluster.ts'
import { listen } from '../../core/events/events.ts'
import { PRIMARY_REASONS, type PrimaryReason } from '../../core/events/primary-reason.ts'
import { isReadable } from '../../core/routing/pick-replica.ts'
import { describeError } from '../../core/support/describe-error.ts'
import { HYSTERESIS_DEFAULTS } from '../../core/time/hysteresis.ts'
import type { ProxyDatabase } from './connector.ts'

/** Health checks read no table, and a hint or the off switch means the primary. */
const MEANT: readonly string[] = ['no-table', 'requested', 'replicas-off']
const STEPS = 6

/** Logs one line for each stretch of `holdMs` or more in which reads arrive and the primary serves all. Returns a function that ends it. */
export function watchUnusedReplicas(database: ProxyDatabase, holdMs: number = HYSTERESIS_DEFAULTS.holdMs): () => void {
  const { clock, cluster } = database
  let failure: string | undefined
  const unlisten = listen(cluster.name, {
    'tidemark:reroute': ({ node, cause }) => {
      if (cause !== undefined) failure = `${node}: ${describeError(cause)}`
    },
  })

  let start = countsOf(database)
  let last = start
  let steps = 0
  let isLogged = false

  const look = () => {
    timer = clock.setTimer(look, holdMs / STEPS)
    const now = countsOf(database)
    const hasReads = now.onPrimary > last.onPrimary
    last = now
    const isOff = database.executor.context.useReplicas === false || cluster.nodes.length === 1
    if (isOff || now.onReplicas > start.onReplicas) isLogged = false
    if (isOff || now.onReplicas > start.onReplicas || now.onPrimary === start.onPrimary) {
      start = now
      steps = 0
      failure = undefined
    } else if (++steps >= STEPS && hasReads && !isLogged) {
      isLogged = true
      database.warn(`replicas have served no read for ${holdMs / 1_000} s. ${causeOf(cluster, start, now, failure)}`)
    }
  }

  let timer = clock.setTimer(look, holdMs / STEPS)
  return () => {
    timer.cancel()
    unlisten()
  }
}

function countsOf(database: ProxyDatabase) {
  const { total, onPrimary } = database.stats().reads
  const sum = (counts: readonly (readonly [string, number])[]) => counts.reduce((all, [, count]) => all + count, 0)
  const reasons = Object.entries(onPrimary).filter(([reason]) => !MEANT.includes(reason))
  return { reasons, onPrimary: sum(reasons), onReplicas: total - sum(Object.entries(onPrimary)) }
}

type Counts = ReturnType<typeof countsOf>

function causeOf({ nodes, primary }: Cluster, start: Counts, now: Counts, failure: string | undefined): string {
  const others = nodes.filter(node => node !== primary)
  if (!others.some(node => isReadable(node, undefined)))
    return `None is usable: ${others.map(({ id, problem }) => `${id}: ${problem?.reason ?? 'it is not a standby'}`).join('; ')}`
  const before = new Map(start.reasons)
  const grown = now.reasons.map(([reason, count]) => [reason, count - (before.get(reason) ?? 0)] as const)
  const [reason] = grown.reduce((most, each) => (each[1] > most[1] ? each : most))
  const last = failure === undefined ? '' : `. The last failure: ${failure}`
  return `The most frequent reason for a read on the primary: ${PRIMARY_REASONS[reason as PrimaryReason] ?? reason}${last}`
}
