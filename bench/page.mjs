// Writes the figures and charts of bench/README.md and docs/performance.md, from the results in docs/data.
// `node bench/page.mjs` runs it. It prints the tables, too. To measure the results again first:
//
//   npm run --silent bench -- unleash --rounds 2 --json > docs/data/unleash.json
//   npm run --silent bench -- unleash-cost --json > docs/data/unleash-cost.json
//   npm run --silent bench -- relief --rate 120 --json > docs/data/relief.json
//   npm run --silent bench -- primary --json > docs/data/primary.json
//   npm run --silent bench -- overhead --json > docs/data/overhead.json
//   npm run --silent bench -- overhead --engine mysql --json > docs/data/overhead-mysql.json
//   npm run --silent bench -- entries --json > docs/data/entries.json
//   npm run --silent bench -- fleet --json > docs/data/fleet.json
//   npm run --silent bench -- latest --json > docs/data/latest.json
//   npm run --silent bench -- proxy --json > docs/data/proxy.json
import { readFileSync, writeFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { tables as latestTables } from './latest/tables.mjs'
import { entries, fleet, overhead, primary, where, withBlock } from './page/blocks.mjs'
import { coordination, cpuInNode, headroom, polling, sources } from './page/summaries.mjs'
import { proxyTables } from './proxy/tables.mjs'
import { picture as reliefPicture } from './relief/picture.mjs'
import { tables as reliefTables } from './relief/tables.mjs'
import { isPublishable } from './unleash/cost/result.ts'
import { costs, tables as costTables, isCurrent } from './unleash/cost/tables.ts'
import { defaultTable } from './unleash/default-summary.ts'
import { image as unleashImage, picture as unleashPicture } from './unleash/picture.ts'
import { savingRange, tables as unleashTables } from './unleash/tables.ts'

process.chdir(fileURLToPath(new URL('../docs', import.meta.url)))

const RELIEF_IMAGE = "![The primary's load with each approach, at 30 ms and 3 s of replication lag](pictures/relief.svg)"

/** Each name is that of a file in docs/data, and of a block in bench/README.md. */
const TABLES = {
  unleash: result => unleashTables(withoutBaseline(result)),
  'unleash-cost': result => costTables(result, isCurrent),
  relief: result => reliefTables(withLag(result)),
  primary,
  overhead: result => overhead(withoutBaselineRatios(result)),
  'overhead-mysql': result => overhead(withoutBaselineRatios(result)),
  entries,
  fleet,
  latest: latestTables,
  proxy: proxyTables,
}

/** Likewise for docs/performance.md. */
const SUMMARIES = {
  unleash: result => `${unleashImage(result, 'pictures/unleash.svg')}\n\n${savingRange(result)}`,
  'unleash-cost': costs,
  relief: () => RELIEF_IMAGE,
  overhead: result => cpuInNode(withoutBaselineRatios(result)),
  primary: headroom,
  fleet: polling,
  entries: coordination,
}

const resultOf = name => JSON.parse(readFileSync(`data/${name}.json`, 'utf8'))

/** The results without lag are only in the data file. */
const withLag = result => ({ ...result, rows: result.rows.filter(({ lagMs }) => lagMs > 0) })

/** So are those of the build given with `--baseline`. */
const withoutBaseline = result => ({ ...result, turns: result.turns.filter(isCurrent) })

/** The name of a baseline's row ends with its version in parentheses. */
function withoutBaselineRatios({ ratios }) {
  return { ratios: Object.fromEntries(Object.entries(ratios).filter(([name]) => !name.endsWith(')'))) }
}

function fill(page, name, text) {
  writeFileSync(page, withBlock(readFileSync(page, 'utf8'), name, text))
  console.log(`${page}, ${name}:\n\n${text}\n`)
}

if (!isPublishable(resultOf('unleash-cost'))) {
  throw new Error('docs/data/unleash-cost.json is not the result of a full run. Run unleash-cost without --quick and --rounds')
}

for (const [name, format] of Object.entries(TABLES)) {
  const result = resultOf(name)
  fill('../bench/README.md', name, `${format(result)}\n\n${where(result, `../docs/data/${name}.json`)}`)
}
for (const [name, format] of Object.entries(SUMMARIES)) fill('performance.md', name, format(resultOf(name)))
fill('performance.md', 'unleash-default', defaultTable(resultOf('unleash')))
fill('performance.md', 'sources', sources(Object.keys(SUMMARIES).map(name => ({ name, ...resultOf(name).machine }))))
writeFileSync('pictures/unleash.svg', unleashPicture(resultOf('unleash')))
writeFileSync('pictures/relief.svg', reliefPicture(withLag(resultOf('relief'))))
