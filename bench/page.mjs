// Writes the figures of docs/performance.md, bench/README.md and the README, from the results in docs/data.
// `node bench/page.mjs` runs it. It prints the tables, too. To measure the results again first:
//
//   npm run --silent bench -- unleash-lag --json > docs/data/unleash-lag.json
//   npm run --silent bench -- latest --json > docs/data/latest.json
//   npm run --silent bench -- lag --json > docs/data/lag.json
//   npm run --silent bench -- unleash --json > docs/data/unleash.json
//   npm run --silent bench -- unleash-cost --only default --only hand-written --json > docs/data/unleash-cost.json
//   npm run --silent bench -- overhead --json > docs/data/overhead.json
//   npm run --silent bench -- primary --only habits --json > docs/data/primary.json
//   npm run --silent bench -- fleet --json > docs/data/fleet.json
//   npm run --silent bench -- proxy --json > docs/data/proxy.json
import { readFileSync, writeFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { headline, lagTables, withoutBaseline } from './lag/report.mjs'
import { tables as latestTables } from './latest/tables.mjs'
import { overhead, primary, withBlock } from './page/blocks.mjs'
import { cpuInNode, headroom, polling, sources } from './page/summaries.mjs'
import { proxyTables } from './proxy/tables.mjs'
import { isPublishable } from './unleash/cost/result.ts'
import { costs, isCurrent } from './unleash/cost/tables.ts'
import { image as unleashImage, picture as unleashPicture } from './unleash/picture.ts'
import { tables as unleashTables } from './unleash/tables.ts'

process.chdir(fileURLToPath(new URL('../docs', import.meta.url)))

/** For each page, its blocks. A block is named after its file in docs/data. Rows of a `--baseline` stay in that file. */
const PAGES = {
  '../README.md': {
    'unleash-lag': ({ samples }) => headline(samples),
  },
  'performance.md': {
    'unleash-lag': ({ samples }) => lagTables('Unleash', withoutBaseline(samples)),
    latest: latestTables,
    unleash: result => unleashImage(result, 'pictures/unleash.svg'),
    'unleash-cost': costs,
    overhead: result => cpuInNode(withoutBaselineRatios(result)),
    primary: headroom,
    fleet: polling,
  },
  '../bench/README.md': {
    lag: ({ results }) => auctionTables(results),
    unleash: result => unleashTables({ ...result, turns: result.turns.filter(isCurrent) }),
    overhead: result => overhead(withoutBaselineRatios(result)),
    primary,
    proxy: proxyTables,
  },
}

const resultOf = name => JSON.parse(readFileSync(`data/${name}.json`, 'utf8'))

function auctionTables(results) {
  return Object.entries(results)
    .map(([title, samples]) => lagTables(title, withoutBaseline(samples)))
    .join('\n\n')
}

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

for (const [page, blocks] of Object.entries(PAGES)) {
  for (const [name, format] of Object.entries(blocks)) fill(page, name, format(resultOf(name)))
}

const names = new Set(Object.values(PAGES).flatMap(Object.keys))
fill('performance.md', 'sources', sources([...names].map(name => ({ name, ...resultOf(name).machine }))))
writeFileSync('pictures/unleash.svg', unleashPicture(resultOf('unleash')))
