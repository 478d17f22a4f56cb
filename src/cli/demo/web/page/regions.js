// The page with the map compares several policies, which decide which server answers a read. Each click of the author sends
// one request under each policy. The requests of one policy run one after the other.
import { CAPTIONS, find, repeat, setText, show, showCounts, watchState } from './shared.js'

const POLICIES = Array.from(document.querySelectorAll('[data-policy]'), card => card.dataset.policy)
const CITIES = Object.fromEntries(
  Array.from(document.querySelectorAll('.city'), label => [label.dataset.region, label.textContent.trim()]),
)
const STEP_MS = 2500
const FEED_EVERY_MS = 300
/** The default objective of the error budget. */
const LAG_LIMIT_MS = 1000
const regions = Object.keys(CITIES)
const auto = find('#auto')
const whereabouts = () => find('[name=region]:checked').value
const requests = {}
let posted = 0
/** The author's newest photo, and the regions in which a follower has seen it. */
let newest = { caption: '', at: 0, seen: new Set() }

/** Sends the author's request under each policy, and shows her profile. `there`: the region that shows it. */
async function asAuthor(path, there, request = () => undefined) {
  const all = POLICIES.map(policy => {
    const profile = find(`[data-policy=${policy}] [data-profile]`)
    requests[policy] = (requests[policy] ?? Promise.resolve()).then(async () => {
      profile.ariaBusy = 'true'
      const isShown = await show(profile, fetch(`/${policy}${path}`, request()))
      profile.ariaBusy = 'false'
      return isShown
    })
    return requests[policy]
  })
  await requests.tidemark
  showServer(there)
  return Promise.all(all)
}
const look = () => asAuthor(`/me?in=${whereabouts()}`, whereabouts())

/** Sends a photo or another caption. Her next page comes from the region `there`. */
async function send(path, caption, there) {
  const here = whereabouts()
  const sent = { caption, at: performance.now(), seen: new Set() }
  newest = sent
  showDelivery('Her newest photo is on its way')
  find(`[name=region][value=${there}]`).checked = true
  const request = () => ({ method: 'POST', body: new URLSearchParams({ caption }) })
  await asAuthor(`${path}?in=${here}&then=${there}`, there, request)

  const wasDropped = find('[data-policy=tidemark] .verdict.notice') !== null
  if (wasDropped && newest === sent) showDelivery('Her edit was not saved')
}

function showDelivery(text) {
  for (const delay of document.querySelectorAll('[data-value=delay]')) delay.textContent = text
}
const postAndTravel = caption => send('/photos', caption, regions.at(regions.indexOf(whereabouts()) - 1))
const editCaption = caption => send('/caption', caption, whereabouts())

/** Marks the route that the answer took, if another region served it. */
function showServer(here) {
  const server = find('[data-policy=tidemark] .verdict b')?.textContent ?? ''
  const there = regions.find(region => server.startsWith(CITIES[region]))
  for (const route of document.querySelectorAll('.route')) {
    const ends = route.dataset.ends.split(' ')
    route.classList.toggle('used', there !== here && ends.includes(here) && ends.includes(there))
  }
}

async function follow(region) {
  const card = find(`.followers [data-region=${region}]`)
  const isShown = await show(card.querySelector('[data-feed]'), fetch(`/tidemark/feed?in=${region}`, { credentials: 'omit' }))
  const { caption, at, seen } = newest
  if (card.querySelector('.tiles span')?.textContent === caption && !seen.has(region)) {
    seen.add(region)
    const delay = ((performance.now() - at) / 1000).toFixed(1)
    card.querySelector('[data-value=delay]').textContent = `A follower saw her newest photo after ${delay} s`
  }
  return isShown
}

find('#travel').addEventListener('change', () => {
  auto.checked = false
  look()
})
find('#post').addEventListener('submit', event => {
  event.preventDefault()
  auto.checked = false
  const field = event.target.elements.caption
  // The server trims it too, and followers are recognized to have seen a photo by its caption.
  const caption = field.value.trim()
  if (event.submitter?.value === 'caption') editCaption(caption)
  else postAndTravel(caption)
  field.value = ''
})
for (const control of ['plug', 'replication']) {
  for (const button of document.querySelectorAll(`[data-${control}]`)) {
    const { region } = button.closest('[data-region]').dataset
    button.addEventListener('click', () => {
      fetch(`/${control}`, { method: 'POST', body: new URLSearchParams({ region, [control]: button.dataset[control] }) })
    })
  }
}

const citiesOf = some => new Intl.ListFormat('en').format(some.map(region => CITIES[region]))

function announce(target, text) {
  setText(target, text)
  target.hidden = text === ''
}

function showReplication(region, isStopped, { lagMs }) {
  const button = find(`.followers [data-region=${region}] [data-replication]`)
  button.dataset.replication = isStopped ? 'resume' : 'stop'
  button.textContent = isStopped ? 'Resume replication' : 'Stop replication'
  button.ariaLabel = `${button.textContent} to ${CITIES[region]}`

  const lag = find(`.followers [data-region=${region}] [data-value=lag]`)
  lag.textContent = lagMs === null ? 'Measuring the lag…' : `${(lagMs / 1000).toFixed(1)} s behind the others`
  lag.classList.toggle('late', lagMs > LAG_LIMIT_MS)
}

function alertOf(region, { lagMs, alertsFrom }) {
  if (alertsFrom.length === 0) return []
  const state = lagMs > LAG_LIMIT_MS ? 'is lagging' : 'has caught up, so the alert ends within 30 seconds'
  return `Alert in ${CITIES[region]}: replication from ${citiesOf(alertsFrom)} ${state}.`
}

/** Counts only the author's reads. All followers read through Tidemark, so their quick, local reads would flatter its card. */
function showScore(score) {
  const { name, ownReads, ownP50Ms, localReads, localFollowerReads } = score
  const set = showCounts(find(`[data-policy=${name}]`), score)
  set('p50', ownP50Ms === null ? '' : `p50 ${ownP50Ms.toFixed(1)} ms`)
  set('share', ownReads === 0 ? '' : `${Math.round((100 * (localReads - localFollowerReads)) / ownReads)}% local`)
}

function showState({ unplugged, stopped, health, scores }) {
  for (const score of scores) showScore(score)
  for (const region of regions) {
    const isCut = unplugged.includes(region)
    const button = find(`.followers [data-region=${region}] [data-plug]`)
    button.dataset.plug = isCut ? 'in' : 'out'
    button.textContent = (isCut ? 'Plug in ' : 'Unplug ') + CITIES[region]
    find(`.city[data-region=${region}]`).classList.toggle('cut', isCut || stopped.includes(region))
    showReplication(region, stopped.includes(region), health[region])
  }
  for (const part of document.querySelectorAll('.map [data-ends]')) {
    part.classList.toggle(
      'cut',
      part.dataset.ends.split(' ').some(region => unplugged.includes(region)),
    )
  }

  const isOnlyStopped = stopped.length > 0 && unplugged.length === 0
  announce(find('#story'), isOnlyStopped ? storyOfStop(stopped) : storyOf(unplugged.map(region => CITIES[region])))
  announce(find('#alert'), regions.flatMap(region => alertOf(region, health[region])).join(' '))
}

function storyOfStop(stopped) {
  return `Replication to ${citiesOf(stopped)} has stopped, so followers there miss new photos. The author reads from a region that has all of hers. The alert fires after 30 seconds of lag.`
}

function storyOf(cities) {
  if (cities.length === 0) return 'Posts go to the region where the author is, and reach the others a little later.'
  const [are, they] = cities.length === 1 ? ['is', 'it'] : ['are', 'them']
  return `${cities.join(' and ')} ${are} cut off. People there still post and read. The other regions get these photos when you plug ${they} in.`
}

watchState(showState)

for (const region of regions) repeat(FEED_EVERY_MS, () => follow(region))
// The second visit is the first one of a known author.
look()
look()
repeat(STEP_MS, async () => {
  if (!auto.checked) return
  posted++
  const caption = `#${posted} ${CAPTIONS[posted % CAPTIONS.length]}`
  await postAndTravel(caption)
  await new Promise(resolve => setTimeout(resolve, STEP_MS))
  if (auto.checked) await editCaption(`${caption} (edited)`)
})
