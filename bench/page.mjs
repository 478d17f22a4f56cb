// Draws the pictures, and writes the tables of docs/performance.md and the README, from the results in docs/data.
// `node bench/page.mjs`, after a build. It prints the tables, too. A table without a result stays as it is.
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { CLIENTS, REPLICAS } from './compare.mjs'
import { tables as latestTables } from './latest/tables.mjs'
import { comparison, headline, overhead, scaleImage, where, withBlock } from './page/blocks.mjs'
import { csv, description } from './page/data-files.mjs'
import { missedPicture, scalePicture } from './page/pictures.mjs'
import { clientsTable, proxyTables } from './proxy/tables.mjs'
import { tables as reliefTables } from './relief/tables.mjs'
import { tables as scaleTables } from './scale/tables.mjs'

process.chdir(fileURLToPath(new URL('../docs', import.meta.url)))

/** For each file in docs/data: what to make of its result. */
const USES = {
  'scale.json'(result) {
    writeFileSync('comparison/scale.svg', scalePicture(result))
    fill('scale', [scaleImage('comparison'), scaleTables(result), where(result, 'scale.json')])
    fill('scale', [headline(result)], '../README.md')
  },
  'latest.json': result => fill('latest', [latestTables(result), where(result, 'latest.json')]),
  'relief.json': result => fill('relief', [reliefTables(result), where(result, 'relief.json')]),
  'proxy.json': result => fill('proxy', [proxyTables(result), where(result, 'proxy.json')]),
  'clients.json': result => fill('clients', [clientsTable(result), where(result, 'clients.json')]),
  'compare.json'(result) {
    const runs = result.runs.filter(({ clients, replicas }) => clients === CLIENTS && replicas === REPLICAS)
    writeFileSync('comparison/missed.svg', missedPicture(runs))
    writeFileSync('data/comparison.csv', csv(runs))
    writeFileSync('data/comparison.txt', description(result))
    fill('compare', [comparison({ runs }), where(result, 'comparison.csv')])
  },
  'overhead.json': result => fill('overhead', [overhead(result), where(result, 'overhead.json')]),
  'overhead-mysql.json': result => fill('overhead-mysql', [overhead(result), where(result, 'overhead-mysql.json')]),
  'token-store.txt': text => fill('token-store', [text]),
}

function fill(name, paragraphs, page = 'performance.md') {
  const text = paragraphs.join('\n\n')
  writeFileSync(page, withBlock(readFileSync(page, 'utf8'), name, text))
  console.log(`${page}, ${name}:\n\n${text}\n`)
}

for (const [file, use] of Object.entries(USES)) {
  if (!existsSync(`data/${file}`)) continue
  const text = readFileSync(`data/${file}`, 'utf8')
  use(file.endsWith('.json') ? JSON.parse(text) : text)
}
