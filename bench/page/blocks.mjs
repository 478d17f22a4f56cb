// The measured parts of docs/performance.md and of the README, as Markdown.
import { count, milliseconds, percent, ratio, table, withRange } from '../markdown.mjs'

/** The line under a table. */
export function where({ machine: { cpu, cores, node, postgres, mysql } }, file) {
  const server = mysql === undefined ? `PostgreSQL ${postgres}` : `MySQL ${mysql}`
  return `${cpu}, ${cores} cores, Node ${node.replace(/^v|\..*/g, '')}, ${server}. [All results](data/${file}).`
}

const PATHS = {
  request: 'whole request, with sessions',
  requestWaiting: 'whole request, with commit wait',
  sequelize: 'whole request, Sequelize with sessions',
  read: 'read',
  clientRead: 'read on a checked-out client',
  fencedRead: 'read, by `session`',
  poolRead: 'read, by `db.pool`',
  write: 'write',
  transaction: 'transaction',
  triggerWrite: 'write to a table with a trigger',
}

/** `ratios`: for each path and number in flight, a result of `ratios()` in measure.mjs. */
export function overhead({ ratios }) {
  const inFlight = Object.keys(Object.values(ratios)[0])
  const cellsOf = ({ cpu, ...throughput }) => [
    withRange(ratio, cpu.ratio, cpu),
    Math.round(cpu.ownUs - cpu.baselineUs).toString(),
    withRange(ratio, throughput.median, throughput),
  ]
  const tableOf = count =>
    table(
      [`Relative to the driver's pool, ${count} in flight`, 'CPU in Node', 'Added CPU, µs', 'Throughput'],
      Object.entries(ratios).map(([path, results]) => [PATHS[path] ?? path, ...cellsOf(results[count])]),
    )
  return inFlight.map(tableOf).join('\n\n')
}

export function primary({ rows }) {
  return table(
    ['Relative to a plain pool', "Primary's CPU", 'Added CPU per page, µs', 'Reads on the primary'],
    rows.map(({ mode, toPlain, addedUs, primaryShare }) => [
      mode,
      `${withRange(share => count(share * 100), toPlain.median, toPlain)} %`,
      count(addedUs),
      percent(primaryShare),
    ]),
  )
}

export function entries({ rows }) {
  const fleets = [50, 100]
  return table(
    ['Connections', 'CPU for one query, ms', ...fleets.map(processes => `Of a core, ${processes} processes`)],
    rows.map(({ connections, cpuMs, range }) => [
      count(connections),
      withRange(milliseconds, cpuMs, range),
      ...fleets.map(processes => percent((processes * cpuMs) / 1_000)),
    ]),
  )
}

export function fleet({ rows }) {
  return table(
    ['Server', 'Guarantee', "The primary's CPU for each process, ms a second"],
    rows.map(({ engine, guarantee, cpuMs, range }) => [engine, guarantee, withRange(milliseconds, cpuMs, range)]),
    2,
  )
}

/** Returns the page with `text` between the comments `<!-- name -->` and `<!-- /name -->`. */
export function withBlock(page, name, text) {
  const [open, close] = [`<!-- ${name} -->`, `<!-- /${name} -->`]
  const [from, to] = [page.indexOf(open), page.indexOf(close)]
  if (from < 0 || to < from) throw new Error(`the page needs the lines ${open} and ${close}, in this order`)
  return `${page.slice(0, from)}${open}\n\n${text.trim()}\n\n${page.slice(to)}`
}
