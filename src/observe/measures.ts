/**
 * All metrics, in one list for Prometheus and OpenTelemetry. All metrics of one scrape come from one snapshot, so they agree with
 * each other. Between scrapes they cost nothing.
 */

import type { Stats } from '../core/events/stats.ts'
import type { Observed, ObservedNode } from '../database/observed.ts'
import { OUT_OF_SYNC_REASONS } from '../modes/commit-wait/out-of-sync.ts'
import type { RegionLag } from '../modes/regions/region-lag.ts'

/** The state of a database at one moment. */
export interface Snapshot {
  readonly stats: Stats
  readonly nodes: readonly ObservedNode[]
  readonly waiting: number
}

export function snapshotOf(db: Observed): Snapshot {
  return { stats: db.stats(), nodes: db.status(), waiting: db.waiting }
}

/** A value and its labels. Each label has a bounded number of values. */
export type Sample = readonly [value: number, labels?: Readonly<Record<string, string>>]

export interface Measure {
  /** The name with dots. Prometheus gets underscores instead, and `_total` for counters. */
  readonly name: string
  readonly kind: 'counter' | 'gauge'
  /** The unit in UCUM, as OpenTelemetry requires. Prometheus gets it as the end of the name: `seconds` or `bytes`. */
  readonly unit: string
  readonly help: string
  readonly labels: readonly string[]
  samples(of: Snapshot): readonly Sample[]
}

/** The time that each read waited for replication. It is the only metric that is recorded for each read. */
export const ADDED_LATENCY = {
  name: 'tidemark.read.added_latency',
  unit: 's',
  help: 'Time that reads waited for replication; 0 on the fast path.',
} as const

const each = (counts: Readonly<Record<string, number>>, label: string): Sample[] =>
  Object.entries(counts).map(([name, value]) => [value, { [label]: name }])

/** Adds the label `flag` to all samples: `true` to those of `yes`, `false` to those of `no`. */
const byFlag = (yes: readonly Sample[], no: readonly Sample[], flag: string): Sample[] => [
  ...yes.map(([value, labels]): Sample => [value, { ...labels, [flag]: 'true' }]),
  ...no.map(([value, labels]): Sample => [value, { ...labels, [flag]: 'false' }]),
]

function counter(
  name: string,
  unit: string,
  help: string,
  labels: readonly string[],
  samples: (stats: Stats) => readonly Sample[],
): Measure {
  return { name: `tidemark.${name}`, kind: 'counter', unit, help, labels, samples: ({ stats }) => samples(stats) }
}

/** A gauge for each node. It has no value while the process is idle: an old one could hide that a server has failed since. */
function nodeGauge(name: string, unit: string, help: string, valueAt: (node: ObservedNode) => number | undefined): Measure {
  return gaugeOfNodes(name, unit, help, node => (node.ageMs > 0 ? undefined : valueAt(node)))
}

function gaugeOfNodes(name: string, unit: string, help: string, valueAt: (node: ObservedNode) => number | undefined): Measure {
  const labels = ['node', 'region', 'role']
  const samples = ({ nodes }: Snapshot): Sample[] =>
    nodes.flatMap((node): Sample[] => {
      const value = valueAt(node)
      return value === undefined ? [] : [[value, { node: node.node, region: node.region ?? '', role: roleOf(node) }]]
    })
  return { name: `tidemark.node.${name}`, kind: 'gauge', unit, help, labels, samples }
}

/** A gauge for each other region. The canary measures it, so it stays valid while the process is idle. */
function regionGauge(name: string, unit: string, help: string, valueAt: (lag: RegionLag) => number): Measure {
  const samples = ({ nodes }: Snapshot): Sample[] =>
    nodes.flatMap(({ region = '', regionLag = [] }) => regionLag.map((lag): Sample => [valueAt(lag), { region, from: lag.from }]))
  return { name: `tidemark.region.${name}`, kind: 'gauge', unit, help, labels: ['region', 'from'], samples }
}

/** The node's role as a label, or `balanced`: the address leads to several servers, and each may have another role. */
const roleOf = ({ balanced, role }: ObservedNode) => (balanced ? 'balanced' : (role ?? 'unknown'))

const seconds = (ms: number | undefined) => (ms === undefined ? undefined : ms / 1_000)

/** Every reason has a sample, also for the primary: OpenTelemetry's SDK may repeat the last value of a series that has ended. */
function outOfSyncSamples(status: ObservedNode): Sample[] {
  if (status.ageMs > 0 || !('outOfSync' in status)) return []
  return OUT_OF_SYNC_REASONS.map(reason => [Number(status.outOfSync?.reason === reason), { node: status.node, reason }])
}

const CANARY_HELP = {
  reads: 'Canary reads that got a response.',
  violations: 'Canary reads that missed their own write.',
  failures: 'Canary runs that failed.',
}

export const MEASURES: readonly Measure[] = Object.freeze([
  nodeGauge('staleness', 's', 'Replication lag of this server (upper bound).', node => seconds(node.stalenessMs)),
  nodeGauge('lag', 'By', 'Bytes of log between the primary and this server.', node => node.behindBytes),
  // Not the unit `1`: on the way from OpenTelemetry to Prometheus, a gauge of that unit gets the suffix `_ratio`.
  nodeGauge('usable', '{node}', '1 if the server is usable, else 0.', node => Number(node.usable)),
  nodeGauge('in_flight', '{statement}', 'Statements of this process that are in flight on the server.', node => node.inFlight),
  nodeGauge('round_trip', 's', 'Moving average of the round-trip time of position queries.', node => seconds(node.latencyMs)),
  gaugeOfNodes('age', 's', 'How long ago this process became idle and stopped polling the server; 0 while requests run.', node =>
    seconds(node.ageMs),
  ),
  {
    name: 'tidemark.node.out_of_sync',
    kind: 'gauge',
    unit: '{node}',
    help: 'With commit wait: 1 if the replica is out of sync for this reason, else 0.',
    labels: ['node', 'reason'],
    samples: ({ nodes }) => nodes.flatMap(outOfSyncSamples),
  },
  regionGauge('lag', 's', 'Replication lag from another region to this one. Needs the canary.', lag => lag.lagMs / 1_000),
  regionGauge('reachable', '{region}', '1 if the other region answered the canary, else 0.', lag => Number(lag.reachable)),
  counter('region.reads', '{read}', 'Reads that another region served.', ['from'], ({ reads }) =>
    each(reads.byRemoteRegion ?? {}, 'from'),
  ),
  {
    name: 'tidemark.waiting_readers',
    kind: 'gauge',
    unit: '{read}',
    help: 'Reads that are waiting for a replica to catch up.',
    labels: [],
    samples: ({ waiting }) => [[waiting]],
  },
  counter('reads', '{read}', 'Reads by the rung that served and the guarantee achieved.', ['rung', 'guarantee'], ({ reads }) =>
    Object.entries(reads.byRungAndGuarantee).map(([pair, value]) => {
      const at = pair.lastIndexOf(' ')
      return [value, at < 0 ? { rung: pair, guarantee: pair } : { rung: pair.slice(0, at), guarantee: pair.slice(at + 1) }]
    }),
  ),
  counter('read.fallbacks', '{read}', 'Reads that fell back to a later rung, by reason.', ['reason'], ({ reads }) =>
    each(reads.fallbacks, 'reason'),
  ),
  counter('primary_reads', '{read}', 'Reads that the primary served, by reason.', ['reason'], ({ reads }) =>
    each(reads.onPrimary, 'reason'),
  ),
  counter('read.time', 's', 'Time that servers took to answer reads.', [], ({ reads }) => [[reads.timeMs.total / 1_000]]),
  counter('primary_read.time', 's', 'Time that the primary took to answer reads, by reason.', ['reason'], ({ reads }) =>
    Object.entries(reads.timeMs.onPrimary).map(([reason, ms]) => [ms / 1_000, { reason }]),
  ),
  counter('reads.refused', '{read}', 'Reads that failed, by error code.', ['code'], ({ reads }) => each(reads.refused, 'code')),
  counter('reroutes', '{read}', 'Reads that moved to another server, by reason.', ['reason'], ({ reads }) =>
    each(reads.reroutes, 'reason'),
  ),
  counter(
    'waits',
    '{read}',
    'Waits for replication: succeeded, timed out, or skipped because the wait would take too long.',
    ['result'],
    ({ waits }) => each(waits, 'result'),
  ),
  counter('writes', '{write}', 'Writes. certain=false: the response was lost.', ['certain'], ({ writes }) =>
    byFlag([[writes.certain]], [[writes.uncertain]], 'certain'),
  ),
  counter('acknowledgements', '{write}', 'Writes that waited for a write policy.', ['policy', 'reached'], ({ writes }) =>
    byFlag(each(writes.reached, 'policy'), each(writes.unreached, 'policy'), 'reached'),
  ),
  counter(
    'commit_wait.timeouts',
    '{write}',
    'Writes delayed for all of commitWaitMs, by the server that was missing them.',
    ['node'],
    ({ writes }) => each(writes.heldBy ?? {}, 'node'),
  ),
  counter('commit_wait.skips', '{write}', 'Writes that did not wait for a replica that was out of sync.', [], ({ writes }) => [
    [writes.skippedReplica ?? 0],
  ]),
  counter('tokens', '{token}', 'Tokens issued, accepted, and merged with other tokens.', ['event'], ({ tokens }) => [
    [tokens.issued, { event: 'issued' }],
    [tokens.accepted, { event: 'accepted' }],
    [tokens.merged, { event: 'merged' }],
  ]),
  counter('tokens.rejected', '{token}', 'Rejected tokens, by reason.', ['reason'], ({ tokens }) =>
    each(tokens.rejected, 'reason'),
  ),
  counter('request_problems', '{request}', 'Requests whose token or user was missing by mistake.', ['problem'], stats =>
    each({ 'token-not-returned': 0, 'no-token': 0, 'no-user': 0, ...stats.requestProblems }, 'problem'),
  ),
  counter('quorum.reads', '{read}', 'Quorum reads, by the number of servers that responded.', ['size'], ({ quorums }) =>
    each(quorums, 'size'),
  ),
  counter(
    'cache.reads',
    '{read}',
    'Reads from fenced caches and from the session cache, by result.',
    ['cache', 'result'],
    ({ cache }) =>
      (['fenced', 'session'] as const).flatMap(kind =>
        each(cache[kind], 'result').map(([value, labels]): Sample => [value, { cache: kind, ...labels }]),
      ),
  ),
  counter('possibly_lost', '{session}', 'Sessions that got a report of possibly lost writes.', ['verdict'], ({ lostWrites }) =>
    // Each series starts at 0. Prometheus cannot see an increase in a series that starts at 1.
    each({ 'possibly-lost': 0, unknown: 0, foreign: 0, ...lostWrites }, 'verdict'),
  ),
  counter(
    'failover.losses',
    '{failover}',
    'Failovers and restores that may have lost commits.',
    ['verdict'],
    ({ failoverLosses }) => each({ 'possibly-lost': 0, unknown: 0, unseen: 0, ...failoverLosses?.byVerdict }, 'verdict'),
  ),
  {
    name: 'tidemark.failover.loss_start',
    kind: 'gauge',
    unit: 's',
    help: 'The Unix time after which the last failover may have lost commits. 0: not known.',
    labels: [],
    samples: ({ stats }) => [[(stats.failoverLosses?.last.from ?? 0) / 1_000]],
  },
  counter('failovers', '{failover}', 'Changes of the primary.', [], ({ failovers }) => [[failovers]]),
  {
    name: 'tidemark.failover.waiting',
    kind: 'gauge',
    unit: '{request}',
    help: 'Requests that are waiting for the next primary.',
    labels: [],
    samples: ({ stats }) => [[stats.failoverWaits?.waiting ?? 0]],
  },
  counter('failover.waits', '{wait}', 'Waits for the next primary, by result.', ['result'], ({ failoverWaits }) =>
    each({ resumed: 0, 'timed-out': 0, cancelled: 0, refused: 0, ...failoverWaits?.byResult }, 'result'),
  ),
  counter('failover.waited', 's', 'Time that requests waited for the next primary.', [], ({ failoverWaits }) => [
    [(failoverWaits?.waitedMs ?? 0) / 1_000],
  ]),
  ...(['reads', 'violations', 'failures'] as const).map(what =>
    counter(`canary.${what}`, '{read}', CANARY_HELP[what], ['path'], ({ canary }) =>
      Object.entries(canary).map(([path, counts]): Sample => [counts[what], { path }]),
    ),
  ),
  counter('warnings', '{warning}', 'Warnings in the log.', [], ({ warnings }) => [[warnings]]),
])
