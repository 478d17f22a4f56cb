// Draws docs/pictures/strategies.svg from the numbers in docs/data/presets.txt ("replicas 100 ms behind"): `node scripts/strategies-picture.mjs`.
import { readFileSync, writeFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'

const root = fileURLToPath(new URL('..', import.meta.url))
const measured = readFileSync(`${root}docs/data/presets.txt`, 'utf8').split(/^replicas 100 ms behind.*$/m)[1]

/** A row: name, missed/reads, "16 %", then p50 and p99 of reads, of read-backs with a ratio, and of writes with one. */
const ROW = /^(\S.*?) {2,}(\d+)\/(\d+) +(\d+) % +[\d.]+ +[\d.]+ +([\d.]+) +[\d.]+ +[\d.]+ \(\S+\) +([\d.]+)/gm
const rows = [...measured.matchAll(ROW)].slice(0, 8).map(([, name, missed, reads, byPrimary, readBack, write]) => ({
  name,
  missedShare: missed / reads,
  values: [Number(readBack), Number(write), Number(byPrimary)],
}))
if (rows.length === 0) throw new Error('docs/data/presets.txt has no measured strategies with replicas 100 ms behind')

const COLUMNS = [
  { title: 'The user’s next read', unit: 'ms' },
  { title: 'The write', unit: 'ms' },
  { title: 'Reads on the primary', unit: '%' },
]
const WIDTH = 520
const TOP = 92
const ROW_HEIGHT = 60
const LEFT = 20
const COLUMN = (WIDTH - 2 * LEFT) / COLUMNS.length
/** What remains of a column beside the number. */
const BAR = COLUMN - 78
const height = TOP + rows.length * ROW_HEIGHT + 16

const most = COLUMNS.map((_, column) => Math.max(...rows.map(({ values }) => values[column])))
const bars = rows.map(({ name, missedShare, values }, index) => {
  const y = TOP + index * ROW_HEIGHT
  const misses =
    missedShare > 0 ? `<tspan class="bad"> misses ${Math.round(missedShare * 100)} % of the user’s own writes</tspan>` : ''
  const cells = values.map((value, column) => {
    const x = LEFT + column * COLUMN
    const width = Math.max(1.5, (value / most[column]) * BAR)
    const shown = value >= 10 ? Math.round(value) : value
    return `<rect class="bar" x="${x}" y="${y + 10}" width="${width.toFixed(1)}" height="16" rx="2"/><text x="${(x + width + 6).toFixed(1)}" y="${y + 23}">${shown} ${COLUMNS[column].unit}</text>`
  })
  return `<text class="strong" x="${LEFT}" y="${y}">${name}${misses}</text>\n  ${cells.join('\n  ')}`
})
const heads = COLUMNS.map(({ title }, column) => `<text class="soft" x="${LEFT + column * COLUMN}" y="58">${title}</text>`)

writeFileSync(
  `${root}docs/pictures/strategies.svg`,
  `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${WIDTH} ${height}" width="${WIDTH}" height="${height}" role="img" aria-labelledby="title">
  <title id="title">What each strategy costs while replicas are 100 ms behind: latency of the user’s next read, latency of the write, share of reads on the primary. The numbers are in docs/data/presets.txt.</title>
  <style>
    svg { font: 15px system-ui, -apple-system, "Segoe UI", Roboto, sans-serif; --paper: #fff; --ink: #14232b; --soft: #57676f; --line: #b9c5ca; --bar: #0b6e8f; --bad: #b3400a }
    @media (prefers-color-scheme: dark) { svg { --paper: #10191e; --ink: #e8eff2; --soft: #a5b5bd; --line: #45565f; --bar: #5cc4e6; --bad: #ff9d66 } }
    text { fill: var(--ink) } .soft { fill: var(--soft); font-size: 14px } .strong { font-weight: 600 } .bad { fill: var(--bad); font-weight: 400 }
    .paper { fill: var(--paper); stroke: var(--line) } .bar { fill: var(--bar) }
  </style>
  <rect class="paper" x=".5" y=".5" width="${WIDTH - 1}" height="${height - 1}" rx="10"/>
  <text class="strong" x="${LEFT}" y="32">Replicas are 100 ms behind: who pays?</text>
  ${heads.join('\n  ')}
  ${bars.join('\n  ')}
  <text class="soft" x="${LEFT}" y="${height - 14}">Medians. Shorter is better.</text>
</svg>
`,
)
