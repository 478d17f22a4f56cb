// The measured parts of docs/performance.md and of the README, as Markdown.
import { count, distinct, percent, table } from '../markdown.mjs'
import { titleOf } from '../scale/tables.mjs'

/** The line under a table. */
export function where({ machine: { cpu, cores, node, postgres, mysql } }, file) {
  const server = mysql === undefined ? `PostgreSQL ${postgres}` : `MySQL ${mysql}`
  return `${cpu}, ${cores} cores, Node ${node.replace(/^v|\..*/g, '')}, ${server}. [All results](data/${file}).`
}

export const scaleImage = folder =>
  `![Requests a second with 1, 2, 4 and 8 replicas, for each way to use them](${folder}/scale.svg)`

/** The README's figures: four replicas. */
export function headline({ rows, model }) {
  const shown = ['always the primary', 'random replica', 'session pinned 2 s', 'Tidemark sessions']
  const lines = shown.map(option => {
    const own = rows.filter(row => row.option === option && row.replicas === 4)
    const cells = [option, ...own.map(row => count(row.requestsPerSecond)), count(own.reduce((sum, row) => sum + row.missed, 0))]
    return option.startsWith('Tidemark') ? cells.map(cell => `**${cell}**`) : cells
  })
  return [
    `What replicas gain, ${model.lagMs} ms behind, in a [model](docs/performance.md#scale) of servers with a fixed capacity:`,
    scaleImage('docs/comparison'),
    table(['Requests a second, four replicas', ...distinct(rows, 'mix').map(titleOf), 'Own writes missed'], lines),
  ].join('\n\n')
}

export function comparison({ runs }) {
  const situation = (mix, lagMs) => {
    const own = runs.filter(run => run.mix === mix && run.lagMs === lagMs)
    const lines = own.map(run => [
      run.option,
      count(run.violationsPerMillion),
      percent(run.primaryReadShare, 1),
      run.toRandomReplica.throughput.median.toFixed(2),
      `${count(run.readP99Ms)} ms`,
    ])
    const titles = ['Own writes missed, per million reads', 'Reads on the primary', 'Requests a second, relative', 'Read p99']
    return table([`${titleOf(mix)}, ${lagMs} ms behind`, ...titles], lines)
  }
  const image = '![Own writes missed, and reads on the primary, for each way to use replicas](comparison/missed.svg)'
  return [situation('read-heavy', 500), image, situation('balanced', 50)].join('\n\n')
}

const PATHS = {
  fencedRead: 'fenced read',
  poolRead: 'fenced read, by `db.pool`',
  write: 'write, with its position',
  transaction: 'transaction',
}

export function overhead({ ratios }) {
  const lines = Object.entries(PATHS)
    .filter(([path]) => path in ratios)
    .map(([path, name]) => [name, ...[1, 16].map(n => ratios[path][n].median.toFixed(2))])
  return table(['Throughput, relative to the driver', '1 in flight', '16 in flight'], lines)
}

/** Returns the page with `text` between the comments `<!-- name -->` and `<!-- /name -->`. */
export function withBlock(page, name, text) {
  const [open, close] = [`<!-- ${name} -->`, `<!-- /${name} -->`]
  const [from, to] = [page.indexOf(open), page.indexOf(close)]
  if (from < 0 || to < from) throw new Error(`the page needs the lines ${open} and ${close}, in this order`)
  return `${page.slice(0, from)}${open}\n\n${text.trim()}\n\n${page.slice(to)}`
}
