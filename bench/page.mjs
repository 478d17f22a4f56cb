// Writes the tables of bench/README.md and the README, and draws their pictures, from the results in docs/data.
// `node bench/page.mjs`. It prints the tables, too. To measure the results again first:
//
//   npm run --silent bench -- relief --rate 120 --json > docs/data/relief.json
//   npm run --silent bench -- primary --json > docs/data/primary.json
//   npm run --silent bench -- outage --json > docs/data/outage.json
//   npm run --silent bench -- overhead --json > docs/data/overhead.json
//   npm run --silent bench -- overhead --engine mysql --json > docs/data/overhead-mysql.json
//   npm run --silent bench -- entries --json > docs/data/entries.json
//   npm run --silent bench -- fleet --json > docs/data/fleet.json
//   npm run --silent bench -- latest --json > docs/data/latest.json
//   npm run --silent bench -- proxy --json > docs/data/proxy.json
//   npm run --silent bench -- clients --json > docs/data/clients.json
import { readFileSync, writeFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { tables as latestTables } from './latest/tables.mjs'
import { picture as outagePicture } from './outage/picture.mjs'
import { tables as outageTables } from './outage/tables.mjs'
import { entries, fleet, overhead, primary, where, withBlock } from './page/blocks.mjs'
import { clientsTable, proxyTables } from './proxy/tables.mjs'
import { picture as reliefPicture } from './relief/picture.mjs'
import { headline, tables as reliefTables } from './relief/tables.mjs'

process.chdir(fileURLToPath(new URL('../docs', import.meta.url)))

const OUTAGE_IMAGE = '![The time of a write in each second, while a replica dies and later lags](../docs/pictures/outage.svg)'

/** Each name is that of a file in docs/data, and of a block in bench/README.md. */
const TABLES = {
  relief: result => reliefTables(withLag(result)),
  primary,
  outage: result => `${OUTAGE_IMAGE}\n\n${outageTables(result)}`,
  overhead,
  'overhead-mysql': overhead,
  entries,
  fleet,
  latest: latestTables,
  proxy: proxyTables,
  clients: clientsTable,
}

const resultOf = name => JSON.parse(readFileSync(`data/${name}.json`, 'utf8'))

/** The results without lag are only in the data file. */
const withLag = result => ({ ...result, rows: result.rows.filter(({ lagMs }) => lagMs > 0) })

/** The README's sentence: the range of the overhead's whole requests, and that of its other rows. */
function cost({ ratios }) {
  const { request, requestWaiting, sequelize, ...statements } = ratios
  const span = rows => {
    const all = rows.flatMap(Object.values).map(({ cpu }) => cpu.ratio)
    return `${Math.min(...all).toFixed(1)} to ${Math.max(...all).toFixed(1)} times`
  }

  const ofRequests = `[${span([request, requestWaiting, sequelize])} the CPU](docs/performance.md#overhead)`
  return [
    `In Node, a whole request takes ${ofRequests} that it takes with a plain \`pg\` pool.`,
    `A bare statement or transaction takes ${span(Object.values(statements))} as much.`,
  ].join('\n')
}

function headlineWithMethod(result) {
  const method = `CPU is the median and range of ${result.rounds} rounds of ${result.slotMs / 1_000} seconds`
  return `${headline(result)}\n\n${method} ([all results](docs/data/relief.json)).`
}

function fill(page, name, text) {
  writeFileSync(page, withBlock(readFileSync(page, 'utf8'), name, text))
  console.log(`${page}, ${name}:\n\n${text}\n`)
}

for (const [name, format] of Object.entries(TABLES)) {
  const result = resultOf(name)
  fill('../bench/README.md', name, `${format(result)}\n\n${where(result, `${name}.json`)}`)
}
fill('../README.md', 'relief', headlineWithMethod(withLag(resultOf('relief'))))
fill('../README.md', 'cost', cost(resultOf('overhead')))
writeFileSync('pictures/relief.svg', reliefPicture(withLag(resultOf('relief'))))
writeFileSync('pictures/outage.svg', outagePicture(resultOf('outage')))
