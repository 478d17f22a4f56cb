// Writes the figures and charts of bench/README.md, docs/performance.md and the README, from the results in docs/data.
// `npm run build:bench && node bench/page.mjs`. It prints the tables, too. To measure the results again first:
//
//   npm run --silent bench -- unleash --rounds 3 --json > docs/data/unleash.json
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
import { MIN_PROCESSES } from '../.tmp/bench/unleash/cost/result.js'
import { costSentence, costs, tables as costTables } from '../.tmp/bench/unleash/cost/tables.js'
import { image as unleashImage, picture as unleashPicture } from '../.tmp/bench/unleash/picture.js'
import { savingSentence, tables as unleashTables } from '../.tmp/bench/unleash/tables.js'
import { tables as latestTables } from './latest/tables.mjs'
import { entries, fleet, measuredOn, overhead, primary, where, withBlock } from './page/blocks.mjs'
import { coordination, cpuInNode, headroom, polling } from './page/summaries.mjs'
import { proxyTables } from './proxy/tables.mjs'
import { picture as reliefPicture } from './relief/picture.mjs'
import { tables as reliefTables } from './relief/tables.mjs'

process.chdir(fileURLToPath(new URL('../docs', import.meta.url)))

const RELIEF_IMAGE = "![The primary's load with each approach, at 30 ms and 3 s of replication lag](pictures/relief.svg)"

/** Each name is that of a file in docs/data, and of a block in bench/README.md. */
const TABLES = {
  unleash: result => unleashTables(withoutBaseline(result, 'turns')),
  'unleash-cost': result => costTables(withoutBaseline(result, 'series')),
  relief: result => reliefTables(withLag(result)),
  primary,
  overhead,
  'overhead-mysql': overhead,
  entries,
  fleet,
  latest: latestTables,
  proxy: proxyTables,
}

/** Likewise for docs/performance.md. */
const SUMMARIES = {
  'unleash-cost': result => costs(withoutBaseline(result, 'series')),
  relief: () => RELIEF_IMAGE,
  overhead: cpuInNode,
  primary: headroom,
  fleet: polling,
  entries: coordination,
}

const resultOf = name => JSON.parse(readFileSync(`data/${name}.json`, 'utf8'))

/** The results without lag are only in the data file. */
const withLag = result => ({ ...result, rows: result.rows.filter(({ lagMs }) => lagMs > 0) })

/** So are those of the build given with `--baseline`. */
const withoutBaseline = (result, list) => ({ ...result, [list]: result[list].filter(({ baseline }) => baseline === undefined) })

/** The README's opening: the default mode's saving together with its price. */
const trade = (saved, paid) => `${savingSentence(saved)}\n${costSentence(withoutBaseline(paid, 'series'))}`

/** The README's chart, and the benchmark that each of its figures comes from. */
function headline(saved, paid) {
  const rounds = saved.rounds === 1 ? 'one round' : `${saved.rounds} rounds`
  const setupOfCosts = measuredOn(paid) === measuredOn(saved) ? 'on the same machine' : `with ${measuredOn(paid)}`
  return [
    unleashImage(saved, 'docs/pictures/unleash.svg'),
    '',
    `The chart and the primary's percentages come from [\`npm run bench -- unleash\`](bench/README.md#unleash), in ${rounds}:`,
    `${measuredOn(saved)}.`,
    `The figures per request come from [\`npm run bench -- unleash-cost\`](docs/performance.md#offload-and-latency), ${setupOfCosts}.`,
  ].join('\n')
}

function fill(page, name, text) {
  writeFileSync(page, withBlock(readFileSync(page, 'utf8'), name, text))
  console.log(`${page}, ${name}:\n\n${text}\n`)
}

if (resultOf('unleash-cost').processes < MIN_PROCESSES) {
  throw new Error(
    `docs/data/unleash-cost.json has fewer than ${MIN_PROCESSES} processes per mode. Run unleash-cost without --rounds`,
  )
}

for (const [name, format] of Object.entries(TABLES)) {
  const result = resultOf(name)
  fill('../bench/README.md', name, `${format(result)}\n\n${where(result, `../docs/data/${name}.json`)}`)
}
for (const [name, format] of Object.entries(SUMMARIES)) {
  const result = resultOf(name)
  fill('performance.md', name, `${format(result)}\n\n${where(result, `data/${name}.json`)}`)
}
fill('../README.md', 'saving', trade(resultOf('unleash'), resultOf('unleash-cost')))
fill('../README.md', 'unleash', headline(resultOf('unleash'), resultOf('unleash-cost')))
writeFileSync('pictures/unleash.svg', unleashPicture(resultOf('unleash')))
writeFileSync('pictures/relief.svg', reliefPicture(withLag(resultOf('relief'))))
