// The measured parts of bench/README.md, as Markdown.
import { count, milliseconds, percent, ratio, table, withRange } from '../markdown.mjs'

const PATHS = {
  request: 'whole request',
  requestInSession: 'whole request, with sessions',
  requestWaiting: 'whole request, with commit wait',
  sequelize: 'whole request, Sequelize',
  read: 'read',
  replicaPoolRead: 'read, by `db.replica.pool`',
  clientRead: 'read on a checked-out client',
  write: 'write',
  transaction: 'transaction',
  triggerWrite: 'write to a table with a trigger',
}

/** `ratios`: for each row and number in flight, a `Comparison` of overhead/comparison.ts. */
export function overhead({ ratios }) {
  const [inFlight] = Object.keys(Object.values(ratios)[0])
  const cellsOf = ({ cpu, control, ...throughput }) => [
    cpu.error === undefined ? ratio(cpu.ratio) : `${ratio(cpu.ratio)} ± ${ratio(cpu.error)}`,
    count(cpu.ownUs - cpu.baselineUs),
    ratio(throughput.median),
    `${ratio(control.ratio)}${control.isOff ? ', off' : ''}`,
  ]
  return table(
    [`Relative to the driver's pool, ${inFlight} in flight`, 'CPU in Node', 'Added CPU, µs', 'Throughput', 'Control'],
    Object.entries(ratios).map(([path, results]) => [PATHS[path] ?? path, ...cellsOf(results[inFlight])]),
  )
}

export function primary({ habits = [], ...processes }) {
  const tables = habits.map(perHabit)
  if (processes.rows.length > 0) tables.push(perProcess(processes))
  return tables.join('\n\n')
}

function perHabit({ stack, version, rows }) {
  const title = version.startsWith(stack) ? version : `${version} behind ${stack}`
  const cellOf = ({ median, ...range }) => withRange(value => value.toFixed(1), median, range)
  return table(
    [title, 'Plain pool, µs', ...Object.keys(rows[0].toPlain)],
    rows.map(({ habit, plainUs, toPlain }) => [habit, count(plainUs), ...Object.values(toPlain).map(cellOf)]),
  )
}

/** Not a ratio to the plain pool: at this rate the primary is nearly idle, so a small fixed cost would look large. */
function perProcess({ pagesPerSecond, rows }) {
  const msPerSecond = usPerPage => (usPerPage * pagesPerSecond) / 1_000
  return table(
    [`One process, ${count(pagesPerSecond)} pages per second`, 'Added CPU, ms per second', 'Of a core', 'Reads on the primary'],
    rows.map(({ mode, addedUs, addedUsRange, primaryShare }) => [
      mode,
      withRange(us => milliseconds(msPerSecond(us)), addedUs, addedUsRange),
      percent(msPerSecond(addedUs) / 1_000, 1),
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
    ['Server', 'Guarantee', "The primary's CPU for each process, ms per second"],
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
