// The demo's main page shows two pages of the photo application side by side: the author's profile and a follower's feed.
// The feed is fetched without cookies, so the follower counts as somebody who has posted nothing. The author's requests run
// one after the other, like a person's clicks.
import { drawLog } from './log-line.js'
import { CAPTIONS, find, repeat, show, showCounts } from './shared.js'

const POST_EVERY_MS = 1300
const LOOK_AGAIN_AFTER_MS = 1000
const FEED_EVERY_MS = 650
const TURN_MS = 5000
const profile = find('#profile')
const feed = find('#feed')
const autoPost = find('#auto-post')
const takeTurns = find('#take-turns')
const lag = find('[name=lag]')
const lagStops = lag.dataset.stops.split(',').map(Number)
const preset = find('[name=preset]')
const promote = find('#failover button')
let posted = 0
/** The server's newest state, and the position in the token of the author's last read. */
let lastState
let token

let author = Promise.resolve(true)
function asAuthor(request) {
  author = author.then(async () => {
    const isShown = await show(profile, request())
    showLastRead()
    return isShown
  })
  return author
}
const post = caption => asAuthor(() => fetch('/photos', { method: 'POST', body: new URLSearchParams({ caption }) }))
const lookAgain = () => asAuthor(() => fetch('/me'))
const lookAtFeed = () => show(feed, fetch('/feed', { credentials: 'omit' }))
const change = settings => fetch('/settings', { method: 'POST', body: new URLSearchParams(settings) })

find('#post').addEventListener('submit', event => {
  event.preventDefault()
  pause()
  const field = event.target.elements.caption
  post(field.value)
  field.value = ''
})
find('#reload').addEventListener('click', () => {
  pause()
  lookAgain()
})
find('#policies').addEventListener('change', event => {
  takeTurns.checked = false
  change({ policy: event.target.value })
})
lag.addEventListener('input', () => showLag(lagStops[lag.value]))
// The numbers so far belong to the old lag.
lag.addEventListener('change', () => change({ lagMs: lagStops[lag.value], reset: '1' }))
find('#low-lag').addEventListener('click', event => change({ lagMs: event.target.value, reset: '1' }))
find('#reset').addEventListener('click', () => change({ reset: '1' }))
preset.addEventListener('change', () => {
  takeTurns.checked = false
  change({ preset: preset.value, policy: 'tidemark' })
})
find('#failover').addEventListener('submit', event => {
  event.preventDefault()
  promote.disabled = true
  fetch('/promote', { method: 'POST' }).catch(() => {})
})
find('#controls').addEventListener('submit', event => event.preventDefault())

/** Keeps the result of the visitor's own request on the screen. */
function pause() {
  autoPost.checked = false
  takeTurns.checked = false
}

/** Moves the profile's explanation to the replication log. A failed request has none. */
function showLastRead() {
  const explanation = profile.querySelector('[data-token]')
  find('#why').textContent = explanation?.textContent ?? 'Her last request failed.'
  if (explanation === null) return

  explanation.remove()
  token = JSON.parse(explanation.dataset.token) ?? undefined
  if (lastState !== undefined) drawLog(lastState, token)
}

function showLag(ms) {
  const text = ms < 1000 ? `${ms} ms` : `${(ms / 1000).toFixed(1)} s`
  for (const output of [find('#lag-text'), find('#lag-value')]) output.textContent = text
  lag.setAttribute('aria-valuetext', text)
}

function showState(state) {
  lastState = state
  drawLog(state, token)

  if (!lag.matches(':active')) showLag(state.lagMs)
  if (document.activeElement !== lag) lag.value = lagStops.findLastIndex(stop => stop <= state.lagMs)
  if (document.activeElement !== preset) preset.value = state.preset
  const { about } = [...preset.options].find(option => option.value === state.preset).dataset
  find('[data-policy=tidemark] [data-value=about]').textContent = about
  find('#turn').textContent = find(`[data-policy="${state.policy}"] .name`).textContent.trim()
  showFailover(state)
  for (const score of state.scores) showScore(find(`[data-policy="${score.name}"]`), score, score.name === state.policy)
}

function showFailover({ nodes, primary, down, failover }) {
  const set = (element, text) => {
    if (element.textContent !== text) element.textContent = text
  }
  promote.disabled = failover.blocked !== null
  set(find('#blocked'), failover.blocked ?? '')
  const replicas = nodes.filter(node => node !== primary && !down.includes(node)).length
  set(find('#replicas'), (replicas === 0 ? 'no' : replicas) + (replicas < 2 ? ' replica' : ' replicas'))
  if (failover.story !== null) set(find('#story'), failover.story)
}

function showScore(card, score, current) {
  const set = showCounts(card, score)
  card.querySelector('input').checked = current
  for (const part of card.querySelectorAll('[data-node]')) part.style.flexGrow = score.readsByNode[part.dataset.node] ?? 0
  const onPrimary = Math.round((100 * score.primaryReads) / score.reads)
  set('share', score.reads === 0 ? '–' : `${onPrimary}%`)
  set('writeP50', score.writeP50Ms === null ? '–' : `${Math.round(score.writeP50Ms)} ms`)
  set('reads', score.reads === 0 ? 'no reads yet' : `${score.reads} reads`)
}

new EventSource('/events').addEventListener('message', event => showState(JSON.parse(event.data)))

repeat(FEED_EVERY_MS, lookAtFeed)
repeat(POST_EVERY_MS - LOOK_AGAIN_AFTER_MS, async () => {
  if (!autoPost.checked) return
  posted++
  if (!(await post(`#${posted} ${CAPTIONS[posted % CAPTIONS.length]}`))) return false
  await new Promise(resolve => setTimeout(resolve, LOOK_AGAIN_AFTER_MS))
  if (autoPost.checked) return lookAgain()
})
repeat(TURN_MS, async () => {
  if (!takeTurns.checked) return
  const choices = [...document.querySelectorAll('[name=policy]')]
  const next = choices[(choices.findIndex(choice => choice.checked) + 1) % choices.length]
  return change({ policy: next.value }).then(
    response => response.ok,
    () => false,
  )
})
lookAgain()
lookAtFeed()
