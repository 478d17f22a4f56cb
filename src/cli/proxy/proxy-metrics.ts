/** The metrics that only the proxy has. `observe/measures.ts` has those that it shares with the library. */
import type { Sample } from '../../observe/measures.ts'
import type { RunningProxy } from '../../proxy/open-proxy.ts'

export interface ProxyMetric {
  readonly name: string
  readonly kind: 'Counter' | 'Gauge'
  readonly help: string
  readonly labels: readonly string[]
  samples(proxy: RunningProxy): readonly Sample[]
}

/** The series of the `usual` codes start at 0: `rate()` does not see the first value of a series. */
function byCode(counts: ReadonlyMap<string, number>, usual: readonly string[]): Sample[] {
  return [...new Set([...usual, ...counts.keys()])].map(code => [counts.get(code) ?? 0, { code }])
}

export const PROXY_METRICS: readonly ProxyMetric[] = [
  {
    name: 'tidemark_proxy_clients',
    kind: 'Gauge',
    help: 'Clients that are logged in.',
    labels: [],
    samples: ({ listener }) => [[listener.clients]],
  },
  {
    name: 'tidemark_proxy_refusals_total',
    kind: 'Counter',
    help: 'Connections that were refused before or during their login, by SQLSTATE.',
    labels: ['code'],
    samples: ({ listener }) => byCode(listener.refusals, ['08006', '28P01', '53300', '57P03']),
  },
  {
    name: 'tidemark_proxy_failures_total',
    kind: 'Counter',
    help: 'Connections that ended with an error after their login, and reads that a replica aborted, by SQLSTATE.',
    labels: ['code'],
    samples: ({ failures }) => byCode(failures, ['08006', '40001', '57P01', '57P03']),
  },
  {
    name: 'tidemark_proxy_start_time_seconds',
    kind: 'Gauge',
    help: 'When this process started, in Unix time.',
    labels: [],
    samples: () => [[Math.round(performance.timeOrigin / 1_000)]],
  },
]
