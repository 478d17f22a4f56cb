// What `lag` and `unleash-lag` share: the lags, and the table of their samples.
import { count, distinct, milliseconds, percent, table } from '../markdown.mjs'
import { median, round } from '../measure.mjs'

export const LAGS_MS = [10, 50, 200]
export const PLAIN_POOL = 'always the primary'
export const FULL_SPEED = 'full speed'

/** The name of a row with Tidemark. `version` is that of the build given with `--baseline`. */
export const nameOf = (version, isGranted) => version ?? (isGranted ? 'default' : 'default, without the grant')

/** The SQL that gives `role` the privilege to read by table, or takes it away. */
export const logGrant = (role, isGranted) =>
  isGranted ? `grant tidemark_log_caller to ${role}` : `revoke tidemark_log_caller from ${role}`

/** The share of the reads between two counts that a replica has served. */
export const shareBetween = (before, after) =>
  round((after.onReplica - before.onReplica) / Math.max(1, after.total - before.total), 3)

export function latenciesOf(timesMs) {
  const sorted = timesMs.toSorted((a, b) => a - b)
  return { medianMs: round(median(sorted), 1), p95Ms: round(sorted[Math.floor(sorted.length * 0.95)], 1) }
}

/** The name of a baseline's row is its version. */
export const withoutBaseline = samples => samples.filter(({ name }) => !/^\d/.test(name))

const plainCostOf = samples => median(samples.filter(({ name }) => name === PLAIN_POOL).map(each => each.primaryCost))

/** The README's table: the default with the grant, at the fixed rate. */
export function headline(samples) {
  const paced = samples.filter(({ load }) => load !== FULL_SPEED)
  const own = paced.filter(({ name }) => name === nameOf(undefined, true))
  const rows = [...Map.groupBy(own, each => each.lagMs).values()].map(row => cellsOf(row, plainCostOf(paced)))
  const titles = ['Lag', 'Reads on the replica', "Primary's CPU, relative to a plain pool"]
  return table(
    titles,
    rows.map(([, lag, cpu, share]) => [lag, share, cpu]),
    0,
  )
}

/** One table per load. A sample's `primaryCost` is per request, and is shown relative to that of the plain pool. */
export function lagTables(title, samples) {
  return distinct(samples, 'load')
    .map(load => tableOf(`${title}, ${load}`, Object.groupBy(samples, each => each.load)[load]))
    .join('\n\n')
}

function tableOf(title, samples) {
  const plainCost = plainCostOf(samples)
  const byLag = samples.toSorted((a, b) => (a.lagMs ?? 0) - (b.lagMs ?? 0))
  const rows = Map.groupBy(byLag, ({ name, lagMs }) => `${lagMs} ${name}`).values()
  const titles = [title, 'Lag', "Primary's CPU", 'Replica reads', 'Median', '95th percentile', 'Requests/s', 'Missed', 'Errors']
  return table(titles, [...rows.map(row => cellsOf(row, plainCost))])
}

function cellsOf(samples, plainCost) {
  const [{ name, lagMs }] = samples
  const middle = key => median(samples.map(each => each[key]))
  const total = key => samples.reduce((sum, each) => sum + each[key], 0)
  return [
    name,
    lagMs === undefined ? '' : `${lagMs} ms`,
    percent(middle('primaryCost') / plainCost),
    percent(middle('replicaShare')),
    milliseconds(middle('medianMs'), ' ms'),
    milliseconds(middle('p95Ms'), ' ms'),
    count(middle('perSecond')),
    `${total('missed')} of ${total('checked')}`,
    total('errors'),
  ]
}
