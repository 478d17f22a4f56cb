// @ts-check
/**
 * The dashboard's page: shows the state that the server sends every second. All data are inserted as text,
 * never as markup, because a node's name may contain anything.
 */
import { follow } from './stream.js'

/** The chart library. `index.html` loads it by a script of its own, `uplot.js`. */
const uPlot = /** @type {any} */ (globalThis).uPlot

const KEEP_POINTS = 600
/** The lag from another region is highlighted above this, which is the default objective. Milliseconds. */
const REGION_LAG_MS = 1_000
/**
 * If the server has sent nothing for this long, the connection counts as lost, even if the browser has not
 * noticed yet. Milliseconds.
 */
const SILENT_MS = 5_000

const $ = (/** @type {string} */ selector) => /** @type {HTMLElement} */ (document.querySelector(selector))

/** @param {string} tag @param {Record<string, string>} [attributes] @param {(Node | string)[]} children */
function element(tag, attributes = {}, ...children) {
  const made = document.createElement(tag)
  for (const [name, value] of Object.entries(attributes)) made.setAttribute(name, value)
  made.append(...children)
  return made
}

const whole = new Intl.NumberFormat('en')
const short = new Intl.NumberFormat('en', { maximumSignificantDigits: 3 })
const tenths = new Intl.NumberFormat('en', { maximumFractionDigits: 1 })
const ms = value => (value === null || value === undefined ? 'unknown' : `${short.format(value)} ms`)
const behind = node => {
  const [amount, unit] = node.behindBytes == null ? [node.behind, 'transactions'] : [node.behindBytes, 'bytes']
  return amount == null ? 'behind by an unknown amount' : `behind by ${whole.format(amount)} ${unit}`
}
const time = at => new Date(at).toLocaleTimeString('en', { hourCycle: 'h23' })

/** A percentage with at most one decimal. Rounding never turns a few reads into none, or most reads into all. */
function share(value) {
  if (value === null) return '–'
  if (value > 0 && value < 0.001) return '< 0.1 %'
  if (value > 0.999 && value < 1) return '> 99.9 %'
  return `${tenths.format(value * 100)} %`
}

/* ---- the nodes ---- */

function stateOf(node) {
  if (!node.usable) return 'down'
  if (node.outOfSync) return 'behind'
  return node.role === 'replica' && (node.behindBytes ?? node.behind ?? 1) > 0 ? 'behind' : 'ok'
}

function nodeCard(node, primary) {
  const state = stateOf(node)
  const card = element('li', { class: 'node', 'data-state': state, 'data-role': node.role ?? 'unknown', 'data-node': node.node })
  card.append(element('h3', {}, node.node, ' ', element('span', { class: 'tag' }, tags(node))))
  if (node.role === 'primary') card.append(element('p', {}, `at ${node.applied ?? 'an unknown position'}`))
  else {
    card.append(
      element('p', {}, node.stalenessMs == null ? 'replication lag unknown' : `replication lag at most ${ms(node.stalenessMs)}`),
    )
    card.append(element('p', {}, `${behind(node)}, at ${node.applied ?? 'an unknown position'}`))
  }
  card.append(element('p', {}, `round trip ${ms(node.latencyMs)}, ${whole.format(node.inFlight)} in flight`))
  const problem = node.problem ?? historyProblem(node, primary)
  if (problem) card.append(element('p', { class: 'problem' }, problem))
  if (node.outOfSync) card.append(element('p', { class: 'problem' }, `out of sync, because ${node.outOfSync.because}`))
  card.append(...(node.regionLag ?? []).map(regionLagLine))
  return card
}

function regionLagLine({ from, lagMs, reachable }) {
  const text = reachable ? `replication lag from region ${from}: ${ms(lagMs)}` : `region ${from} is unreachable`
  return element('p', reachable && lagMs <= REGION_LAG_MS ? {} : { class: 'problem' }, text)
}

/** Why a replica that looks healthy needs attention: it has not followed the last promotion. */
function historyProblem(node, primary) {
  if (node.role !== 'replica' || node.timeline == null || primary?.timeline == null || node.timeline >= primary.timeline) return
  return `has not followed the promotion: still on timeline ${node.timeline}, while the primary is on ${primary.timeline}`
}

const tags = node => [node.role ?? 'role unknown', node.region && `region ${node.region}`].filter(Boolean).join(', ')

function showTopology(nodes) {
  const list = $('#topology > ul')
  const inOrder = [...nodes].sort((a, b) => Number(b.role === 'primary') - Number(a.role === 'primary'))
  list.style.setProperty('--replicas', String(Math.max(1, nodes.length - 1)))
  const primary = nodes.find(node => node.role === 'primary' && node.usable)
  list.replaceChildren(...inOrder.map(node => nodeCard(node, primary)))
  drawLines()
}

/**
 * Draws a line from the primary's card to each replica's card: sideways when the cards stand side by side,
 * otherwise down the left margin, so that it passes behind no other replica's card.
 */
function drawLines() {
  const svg = $('#topology svg')
  const origin = svg.getBoundingClientRect()
  const from = document.querySelector('.node[data-role="primary"]')?.getBoundingClientRect()
  const replicas = [...document.querySelectorAll('.node:not([data-role="primary"])')]
  const paths = from === undefined ? [] : replicas.map(card => line(card, from, origin))
  svg.replaceChildren(...paths)
}

function line(card, from, origin) {
  const to = card.getBoundingClientRect()
  const path = document.createElementNS('http://www.w3.org/2000/svg', 'path')
  path.dataset.state = card.dataset.state
  const sideways = to.left >= from.right
  const [x1, y1] = sideways ? [from.right, from.top + from.height / 2] : [(from.left + to.left) / 2, from.bottom]
  const [x2, y2] = [to.left, to.top + to.height / 2]
  const [a, b, c, d] = [x1 - origin.left, y1 - origin.top, x2 - origin.left, y2 - origin.top]
  const bend = sideways ? `C ${a + 50} ${b}, ${c - 50} ${d}, ${c} ${d}` : `V ${d} H ${c}`
  path.setAttribute('d', `M ${a} ${b} ${bend}`)
  return path
}

/* ---- the charts ---- */

const COLOURS = ['#0b8fb8', '#d97706', '#16a34a', '#9333ea', '#dc2626', '#0d9488', '#ca8a04', '#db2777']
/** The intervals between the labels of the time axis, in seconds, and the pixels that each label needs. */
const TIME_STEPS = [1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 1_800, 3_600]
const TIME_LABEL_WIDTH = 80
/** @type {any[]} */
let points = []
const charts = new Map()

const style = name => getComputedStyle(document.documentElement).getPropertyValue(name).trim()

function showChart(id, labels, valueAt) {
  const figure = $(`#${id}`)
  const data = [points.map(point => point.at / 1_000), ...labels.map(label => points.map(point => valueAt(point, label)))]
  const made = charts.get(id)
  if (made !== undefined && made.labels.join('\n') === labels.join('\n')) {
    made.plot.setData(data)
    describe(figure, labels, valueAt)
    return
  }
  made?.plot.destroy()

  // A line keeps its colour when a failover adds or removes another line.
  const colourOrder = [...new Set([...(made?.colourOrder ?? []), ...labels])]
  const plot = new uPlot(options(figure, labels, colourOrder), data, figure)
  charts.set(id, { plot, labels, colourOrder })
  describe(figure, labels, valueAt)
}

/** Writes a chart's newest values as text, for people who cannot see the chart. */
function describe(figure, labels, valueAt) {
  const last = points[points.length - 1]
  const said = last && labels.map(label => `${label} ${ms(valueAt(last, label))}`).join(', ')
  figure.querySelector('figcaption').textContent = said ? `Now: ${said}` : 'No data yet'
}

function options(figure, labels, colourOrder) {
  const axis = { stroke: () => style('--soft'), grid: { stroke: () => style('--line'), width: 1 }, ticks: { show: false } }
  const timeLabels = (_, seconds) => seconds.map(second => time(second * 1_000))
  return {
    width: figure.clientWidth,
    height: 200,
    // Half of the last time label can extend beyond the plot.
    padding: [null, TIME_LABEL_WIDTH / 2 - 10, null, null],
    cursor: { y: false },
    // The newest values stand above the chart as text.
    legend: { live: false },
    scales: { y: { range: (_, __, max) => [0, Math.max(1, max ?? 1) * 1.1] } },
    axes: [
      { ...axis, size: 30, space: TIME_LABEL_WIDTH, incrs: TIME_STEPS, values: timeLabels },
      { ...axis, size: 56 },
    ],
    series: [
      {},
      ...labels.map((label, index) => ({
        label,
        stroke: COLOURS[colourOrder.indexOf(label) % COLOURS.length],
        width: 2,
        // Replicas often lag equally, and a solid line would then hide those below it.
        dash: index === 0 ? [] : [12 / index, 4].map(length => length * devicePixelRatio),
        spanGaps: false,
        points: { show: false },
        value: (_, value) => ms(value),
      })),
    ],
  }
}

function showCharts(nodes) {
  // A primary's lag is 0, so one that has lagged was a replica at that time.
  const wasReplica = ({ node }) => points.some(point => point.staleness[node] > 0)
  const replicas = nodes.filter(node => node.role !== 'primary' || wasReplica(node)).map(node => node.node)
  const regions = nodes.flatMap(node => node.regionLag ?? []).map(({ from }) => `from region ${from}`)
  showChart('staleness', [...replicas, ...regions], (point, node) =>
    Object.hasOwn(point.staleness, node) ? point.staleness[node] : null,
  )
  showChart('latency', ['p50', 'p99'], (point, label) => point[label])
}

function resize() {
  for (const [id, { plot }] of charts) plot.setSize({ width: $(`#${id}`).clientWidth, height: 200 })
  drawLines()
}

/* ---- numbers and lists ---- */

function describeOffload({ reads, replicaShare, replicaTimeShare }) {
  if (replicaShare === null) return 'No reads in this process yet.'
  const ofTime = replicaTimeShare === null ? '' : `, and ${share(replicaTimeShare)} of the read time`
  return `Replicas served ${share(replicaShare)} of ${whole.format(reads)} ${reads === 1 ? 'read' : 'reads'}${ofTime}.`
}

const OFFLOAD_PERIODS = {
  on: 'since the database was opened',
  'dry-run': 'since they were switched off: the primary serves every read',
  low: 'over the last minute, or the last 100 reads if those took longer',
}

function showOffload({ numbers, dryRun, lowOffload }) {
  const state = dryRun ? 'dry-run' : lowOffload ? 'low' : 'on'
  const finding = dryRun ?? lowOffload
  $('#offload').dataset.state = state
  $('#offload small').textContent = OFFLOAD_PERIODS[state]
  $('#offload p').textContent = finding?.headline ?? describeOffload(numbers)
  $('#offload ul').replaceChildren(...(finding?.details ?? []).map(detail => element('li', {}, detail)))
}

/** What each number counts. */
const MEANINGS = {
  reads: 'served by any server or cache',
  fallbacks: 'of reads went to the primary or got a weaker guarantee, because no replica qualified',
  'failed reads': 'that no server could serve',
  violations: 'canary reads that missed their write',
  'reads in other regions': 'served by a remote region',
  'canary reads': 'tests that wrote a row and read it back',
  writes: 'committed, or with an unknown result',
  'skipped a replica': 'writes that did not wait for an out-of-sync replica',
  'possibly lost writes': 'after a failover; only sessions can count them',
  failovers: 'changes of the primary',
  'reads waiting': 'right now, for a replica to catch up',
}

/** No process sees the last commits before a failover, so it never knows that none was lost. */
function lostWritesOf({ possiblyLost, losingFailovers, unverifiedFailovers }) {
  if (possiblyLost > 0) return [whole.format(possiblyLost), 'bad']
  if (losingFailovers > 0) return ['some', 'bad']
  return unverifiedFailovers > 0 ? ['unknown', 'warn'] : ['0']
}

function showNumbers({ numbers }) {
  const shown = [
    ['reads', whole.format(numbers.reads)],
    ['fallbacks', share(numbers.fallbackShare), numbers.fallbackShare > 0.05 ? 'warn' : ''],
    ['failed reads', whole.format(numbers.refused), numbers.refused > 0 ? 'warn' : ''],
    [
      'violations',
      numbers.canaryReads > 0 ? whole.format(numbers.violations) : 'not tested',
      numbers.violations > 0 ? 'bad' : '',
    ],
    ...(numbers.remoteReads > 0 ? [['reads in other regions', whole.format(numbers.remoteReads)]] : []),
    ['canary reads', whole.format(numbers.canaryReads)],
    ['writes', whole.format(numbers.writes)],
    ...(numbers.skippedReplica > 0 ? [['skipped a replica', whole.format(numbers.skippedReplica)]] : []),
    ['possibly lost writes', ...lostWritesOf(numbers)],
    ['failovers', whole.format(numbers.failovers), numbers.failovers > 0 ? 'warn' : ''],
    ['reads waiting', whole.format(numbers.waiting)],
  ]
  $('#numbers').replaceChildren(
    ...shown.map(([name, value, mark = '']) =>
      element(
        'div',
        { 'data-state': mark },
        element('dt', {}, name),
        element('dd', {}, value),
        element('dd', { class: 'meaning' }, MEANINGS[name]),
      ),
    ),
  )
}

/** A bar that repeats a number beside it, so screen readers skip it. */
const bar = fraction => element('meter', { min: '0', max: '1', value: String(fraction), 'aria-hidden': 'true' })

function showRungs(rungs) {
  const total = rungs.reduce((sum, { reads }) => sum + reads, 0)
  $('#rungs tbody').replaceChildren(
    ...rungs.map(({ rung, reads, perSecond }) =>
      element(
        'tr',
        {},
        element('th', { scope: 'row' }, rung, bar(total ? reads / total : 0)),
        element('td', { class: 'n' }, whole.format(reads)),
        element('td', { class: 'n' }, share(total ? reads / total : null)),
        element('td', { class: 'n' }, whole.format(Math.round(perSecond))),
      ),
    ),
  )
}

function showReasons(reasons, total) {
  const rows = reasons.map(({ reason, meaning, reads, timeShare }) =>
    element(
      'tr',
      {},
      element('th', { scope: 'row' }, element('strong', {}, reason), `: ${meaning}`, bar(timeShare)),
      element('td', { class: 'n' }, whole.format(reads)),
      element('td', { class: 'n' }, share(reads / total)),
      element('td', { class: 'n' }, share(timeShare)),
    ),
  )
  const none = element('tr', {}, element('td', { class: 'note', colspan: '4' }, 'none'))
  $('#reasons tbody').replaceChildren(...(rows.length > 0 ? rows : [none]))
}

function showEvents(id, events, text, empty = 'none') {
  const items = events.map(event => element('li', {}, element('time', {}, time(event.at)), text(event)))
  const list = $(id)
  list.replaceChildren(...(items.length > 0 ? items : [element('li', { class: 'none' }, empty)]))
  // A list that scrolls must be reachable by keyboard.
  list.tabIndex = list.scrollHeight > list.clientHeight ? 0 : -1
}

function showBudgets(budgets) {
  const rate = value => element('td', { class: 'n' }, value === null ? '–' : `${short.format(value)}×`)
  $('#budgets tbody').replaceChildren(
    ...budgets.map(({ objective, meaning, burns, left }) =>
      element(
        'tr',
        {},
        element('th', { scope: 'row' }, element('strong', {}, objective), meaning ? `: ${meaning}` : ''),
        ...burns.map(rate),
        element('td', { class: 'n', 'data-state': left < 0 ? 'bad' : '' }, share(left)),
      ),
    ),
  )
  $('#budget').hidden = budgets.length === 0
}

const SEVERITIES = { page: 'Urgent', ticket: 'Not urgent' }

function showAlerts(alerts) {
  $('#alerts').hidden = alerts.length === 0
  $('#alerts ul').replaceChildren(
    ...alerts.map(({ severity, message }) =>
      element('li', { 'data-severity': severity }, element('strong', {}, `${SEVERITIES[severity] ?? severity}. `), message),
    ),
  )
}

function show(state) {
  $('#name').textContent = state.name
  document.title = `${state.alerts.length > 0 ? '⚠ ' : ''}Tidemark ${state.name}`
  points.push(state.point)
  if (points.length > KEEP_POINTS) points = points.slice(-KEEP_POINTS)
  showOffload(state)
  showTopology(state.nodes)
  showNumbers(state)
  showCharts(state.nodes)
  showRungs(state.rungs)
  showReasons(state.reasons, state.numbers.reads)
  showBudgets(state.budgets)
  showAlerts(state.alerts)
  showEvents('#warnings', state.warnings, ({ message }) => message)
  showEvents('#lost', state.lost, ({ message }) => message, 'none that this process has seen')
  showEvents('#rejected', state.rejected, ({ message }) => message)
}

/* ---- the connection ---- */

let heardAt = 0

function connection(state, text) {
  const shown = $('#connection')
  if (shown.dataset.state === state) return
  shown.dataset.state = state
  shown.textContent = text
}

function receive({ type, data }) {
  if (type === 'lost') return connection('lost', 'connection lost, retrying…')

  heardAt = Date.now()
  connection('live', 'live')
  if (type === 'history') points = JSON.parse(data)
  else show(JSON.parse(data))
}

setInterval(() => {
  if (heardAt > 0 && Date.now() - heardAt > SILENT_MS) connection('lost', `no data since ${time(heardAt)}`)
}, 1_000)

/* ---- the search ---- */

$('#explain').addEventListener('submit', async event => {
  event.preventDefault()
  const form = new FormData(/** @type {HTMLFormElement} */ (event.target))
  const input = Object.fromEntries([...form].map(([name, value]) => [name, String(value).trim()]))
  const target = $('#explanation')
  try {
    const response = await fetch('explain', {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify(input),
    })
    const answer = await response.json()
    if (!response.ok) throw new Error(answer.error)
    target.replaceChildren(
      element('p', { class: 'answer' }, answer.answer),
      element('p', {}, answer.needs),
      element('ol', {}, ...answer.steps.map(step => element('li', {}, element('strong', {}, `${step.rung}: `), step.says))),
    )
  } catch (error) {
    target.replaceChildren(element('p', { class: 'answer' }, `Request failed: ${error instanceof Error ? error.message : error}`))
  }
})

/** Explains the token of a link that ends in `#token=…&user=…`. Browsers send no fragment, so it appears in no access log. */
function explainLinkedToken() {
  const linked = new URLSearchParams(location.hash.slice(1))
  if (!linked.has('token')) return

  const form = /** @type {HTMLFormElement} */ ($('#explain'))
  for (const input of form.querySelectorAll('input')) input.value = linked.get(input.name) ?? ''
  history.replaceState(null, '', location.pathname + location.search)
  form.requestSubmit()
  // The sections above it are empty until the first state arrives, and would push it out of view.
  $('#main').prepend(/** @type {HTMLElement} */ (form.parentElement))
}

explainLinkedToken()
addEventListener('hashchange', explainLinkedToken)
addEventListener('resize', resize)
// The charts read the colours of their axes only when they are drawn.
matchMedia('(prefers-color-scheme: dark)').addEventListener('change', () => {
  for (const { plot } of charts.values()) plot.redraw()
})
follow(receive)
