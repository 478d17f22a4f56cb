// The demo's main page shows the photo application without Tidemark and with it, side by side. Each post goes to every side,
// also to the hidden ones. On one side, the author's requests run one after the other, like a person's clicks. No side waits
// for another. The feed is fetched without cookies, so the follower counts as somebody who has posted nothing.
import { drawLog } from './log-line.js'
import { showServers } from './servers.js'
import { CAPTIONS, find, repeat, setText, show, showCounts, watchState } from './shared.js'

const POST_EVERY_MS = 1300
const LOOK_AGAIN_AFTER_MS = 1000
const FEED_EVERY_MS = 400
const autoPost = find('#auto-post')
const lag = find('[name=lag]')
const lagStops = lag.dataset.stops.split(',').map(Number)
const preset = find('[name=preset]')
let posted = 0
/** The server's newest state. */
let lastState

/** `why` and `token`: the explanation of the author's last read, and the position in its token. */
const sides = Array.from(document.querySelectorAll('[data-side]'), panel => ({
  panel,
  policy: panel.dataset.side,
  path: panel.dataset.path,
  queue: Promise.resolve(),
  pending: 0,
  why: '',
  token: undefined,
}))

/** Sends one of the author's requests, and then opens her profile on her second device. */
function asAuthor(side, request) {
  const { panel, path } = side
  side.pending++
  side.queue = side.queue.then(async () => {
    await show(panel.querySelector('[data-profile]'), request())
    keepExplanation(side)
    await show(panel.querySelector('[data-device]'), fetch(`${path}/me?device=second`))
    side.pending--
  })
}
const post = (side, caption) =>
  asAuthor(side, () => fetch(`${side.path}/photos`, { method: 'POST', body: new URLSearchParams({ caption }) }))
const lookAgain = side => asAuthor(side, () => fetch(`${side.path}/me`))
const lookAtFeed = ({ panel, path }) => show(panel.querySelector('[data-feed]'), fetch(`${path}/feed`, { credentials: 'omit' }))
const change = settings => fetch('/settings', { method: 'POST', body: new URLSearchParams(settings) })
/** Automatic requests skip a side that is waiting for a server, so that they do not pile up. Reloads give way first. */
const sidesWithAtMost = pending => sides.filter(side => side.pending <= pending)

// A request by hand ends the automatic ones, so that its result stays on the screen.
find('#post').addEventListener('submit', event => {
  event.preventDefault()
  autoPost.checked = false
  const field = event.target.elements.caption
  for (const side of sides) post(side, field.value)
  field.value = ''
})
find('#reload').addEventListener('click', () => {
  autoPost.checked = false
  for (const side of sides) lookAgain(side)
})

find('#policies').addEventListener('change', showChosenMode)
preset.addEventListener('change', () => {
  find('[name=policy][value=tidemark]').checked = true
  showChosenMode()
  change({ preset: preset.value })
})

lag.addEventListener('input', () => showLag(lagStops[lag.value]))
// The numbers so far belong to the old lag.
lag.addEventListener('change', () => change({ lagMs: lagStops[lag.value], reset: '1' }))
for (const button of document.querySelectorAll('[data-lag]')) {
  button.addEventListener('click', () => change({ lagMs: button.dataset.lag, reset: '1' }))
}
find('#reset').addEventListener('click', () => change({ reset: '1' }))

/** Keeps the profile's explanation for the replication log. A failed request has none. */
function keepExplanation(side) {
  const explanation = side.panel.querySelector('[data-profile] [data-token]')
  side.why = explanation?.textContent ?? 'Her last request failed.'
  if (explanation !== null) side.token = JSON.parse(explanation.dataset.token) ?? undefined
  explanation?.remove()
  showChosenMode()
}

/** Shows the chosen mode's side, and its cluster in the replication log and in the list of servers. */
function showChosenMode() {
  const policy = find('[name=policy]:checked').value
  const [, ...withTidemark] = sides
  for (const side of withTidemark) side.panel.hidden = side.policy !== policy

  const { why, token } = sides.find(side => side.policy === policy)
  find('#why').textContent = why
  find('#explain-token').hidden = policy !== 'tidemark'
  if (lastState === undefined) return

  const cluster = policy === 'commit wait' ? { ...lastState, ...lastState.ofCommitWait } : lastState
  drawLog({ ...cluster, policy }, token)
  showServers(cluster)
}

function showLag(ms) {
  const text = ms < 1000 ? `${ms} ms` : `${(ms / 1000).toFixed(1)} s`
  for (const output of [find('#lag-text'), find('#lag-value')]) output.textContent = text
  lag.setAttribute('aria-valuetext', text)
}

const promotionsIn = ({ failover, ofCommitWait }) => failover.promotions + ofCommitWait.failover.promotions

function showState(state) {
  // A failover may have lost photos that are still on the screen.
  if (lastState !== undefined && promotionsIn(state) > promotionsIn(lastState)) for (const side of sides) lookAgain(side)
  lastState = state
  showChosenMode()

  if (!lag.matches(':active')) showLag(state.lagMs)
  if (document.activeElement !== lag) lag.value = lagStops.findLastIndex(stop => stop <= state.lagMs)
  if (document.activeElement !== preset) preset.value = state.preset
  const { about } = [...preset.options].find(option => option.value === state.preset).dataset
  find('[data-policy=tidemark] [data-value=about]').textContent = about

  const scoreOf = policy => state.scores.find(({ name }) => name === policy)
  for (const { panel, policy } of sides) showMisses(panel, scoreOf(policy))
  for (const card of document.querySelectorAll('[data-policy]')) showCosts(card, scoreOf(card.dataset.policy))
}

function showMisses(panel, score) {
  const set = showCounts(panel, score)
  set('secondDevice', `missed ${score.secondDeviceMisses} of ${score.secondDeviceReads}`)

  const losses = panel.querySelector('[data-value=lostPhotos]')
  losses.hidden = score.lostPhotos === 0
  setText(losses, losses.hidden ? '' : describeLosses(score))
}

function describeLosses({ lostPhotos, lostCaptions }) {
  const captions = lostCaptions.map(caption => `“${caption}”`)
  const others = lostPhotos > captions.length ? [`${lostPhotos - captions.length} earlier`] : []
  const photos = lostPhotos === 1 ? '1 photo' : `${lostPhotos} photos`
  return `The failover lost ${photos} that no replica had: ${new Intl.ListFormat('en').format([...captions, ...others])}.`
}

function showCosts(card, { reads, primaryReads, readsByNode, p50Ms, writeP50Ms }) {
  const set = (name, text) => {
    card.querySelector(`[data-value=${name}]`).textContent = text
  }
  const onReplicas = reads - primaryReads - (readsByNode['session-cache'] ?? 0)
  const ms = median => (median === null ? '–' : `${Math.round(median)} ms`)

  set('share', reads === 0 ? '–' : `${Math.round((100 * onReplicas) / reads)}%`)
  set('reads', reads)
  set('medians', `Median read ${ms(p50Ms)}, median write ${ms(writeP50Ms)}`)
  for (const part of card.querySelectorAll('[data-node]')) part.style.flexGrow = readsByNode[part.dataset.node] ?? 0
}

watchState(showState)

repeat(POST_EVERY_MS - LOOK_AGAIN_AFTER_MS, async () => {
  if (!autoPost.checked) return
  posted++
  for (const side of sidesWithAtMost(1)) post(side, `#${posted} ${CAPTIONS[posted % CAPTIONS.length]}`)
  await new Promise(resolve => setTimeout(resolve, LOOK_AGAIN_AFTER_MS))
  if (autoPost.checked) for (const side of sidesWithAtMost(0)) lookAgain(side)
})

for (const side of sides) {
  lookAgain(side)
  lookAtFeed(side)
  repeat(FEED_EVERY_MS, () => lookAtFeed(side))
}
