// Writes the tables of docs/performance.md and the README, and draws their pictures, from the results in docs/data.
// `node bench/page.mjs`. It prints the tables, too. To measure the results again first:
//
//   npm run --silent bench -- relief --json > docs/data/relief.json
//   npm run --silent bench -- headline --json > docs/data/headline.json
//   npm run --silent bench -- primary --json > docs/data/primary.json
//   npm run --silent bench -- outage --json > docs/data/outage.json
//   npm run --silent bench -- overhead --rounds 7 --json > docs/data/overhead.json
//   npm run --silent bench -- overhead --engine mysql --rounds 7 --json > docs/data/overhead-mysql.json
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

const OUTAGE_IMAGE = '![The time of a write in each second, while a replica dies and later lags](pictures/outage.svg)'

/** Each name is that of a file in docs/data, and of a block in docs/performance.md. */
const TABLES = {
  // The picture has the results without lag.
  relief: ({ rows }) => reliefTables({ rows: rows.filter(({ lagMs }) => lagMs > 0) }),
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

/** The README's sentence: the least and the greatest of the overhead's rows. */
function cost({ ratios }) {
  const all = Object.values(ratios).flatMap(results => Object.values(results).map(({ cpu }) => cpu.ratio))
  const range = `${Math.min(...all).toFixed(1)} to ${Math.max(...all).toFixed(1)}`
  return `In Node, Tidemark takes [${range} times the CPU](docs/performance.md#overhead) of a plain \`pg\` pool.`
}

function headlineWithMethod(result) {
  const method = `CPU is the median and range of ${result.rounds} rounds of ${result.slotMs / 1_000} seconds`
  return `${headline(result)}\n\n${method} ([all results](docs/data/headline.json)).`
}

function fill(page, name, text) {
  writeFileSync(page, withBlock(readFileSync(page, 'utf8'), name, text))
  console.log(`${page}, ${name}:\n\n${text}\n`)
}

for (const [name, format] of Object.entries(TABLES)) {
  const result = resultOf(name)
  fill('performance.md', name, `${format(result)}\n\n${where(result, `${name}.json`)}`)
}
fill('../README.md', 'relief', headlineWithMethod(resultOf('headline')))
fill('../README.md', 'cost', cost(resultOf('overhead')))
writeFileSync('pictures/relief.svg', reliefPicture(resultOf('relief')))
writeFileSync('pictures/outage.svg', outagePicture(resultOf('outage')))
