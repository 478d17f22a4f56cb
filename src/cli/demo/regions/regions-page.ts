import { dashboardLinks } from '../demo-dashboard.ts'
import { captionField, largeCount, page } from '../photos/pages.ts'
import type { Score } from '../policies/scoreboard.ts'
import { type Html, html } from '../web/html.ts'
import { HOME, PLACES, REGIONS, REPLICA_LAG_MS, type Region, ROUND_TRIPS } from './places.ts'
import type { RegionHealth } from './region-monitoring.ts'
import type { PolicyName } from './region-policies.ts'
import { HEIGHT, landPath, pointOf, routeBetween, WIDTH } from './world.ts'

const ABOUT: Readonly<Record<PolicyName, { readonly title: string; readonly text: string }>> = {
  'nearest-replica': {
    title: 'Nearest replica',
    text: `Served by her region’s replica, ${REPLICA_LAG_MS} ms behind`,
  },
  'home-region': {
    title: `Always ${PLACES[HOME].city}`,
    text: `Served by ${PLACES[HOME].city}, wherever she is`,
  },
  tidemark: {
    title: 'Tidemark',
    text: 'Served by the quickest region with her photo',
  },
}

/**
 * The main page of the demo with three regions: a map, the author and the followers. A script in the browser fills its panels
 * with pages of the photo application.
 */
export function regionsPage({ scores }: RegionsState): Html {
  return page(
    'Tidemark: three regions',
    html`
<link rel="stylesheet" href="/map.css">
<header class="top">
  <h1>Tidemark</h1>
  <p>Three regions take writes, and send them to each other. The author posts a photo and travels. <strong>Is her photo there when she arrives?</strong></p>
  ${dashboardLinks(Object.fromEntries(REGIONS.map(region => [region, PLACES[region].city])))}
</header>
<main class="regions">
  <section class="map">${map()}</section>
  <section class="followers" aria-label="Followers">${REGIONS.map(followerCard)}</section>
  <section class="author" aria-label="The author">
    <form id="post" class="post" method="post" action="/tidemark/photos?in=${HOME}">
      ${captionField()}
      <button name="page" value="photos">Post and travel</button>
      <button name="page" value="caption" class="plain">Edit last caption</button>
    </form>
    <label class="auto"><input type="checkbox" id="auto" checked> She posts and travels by herself</label>
    ${scores.map(({ name }) => policyCard(name))}
  </section>
</main>
<script src="/app.js" type="module"></script>`,
  )
}

function map(): Html {
  const routes = ROUND_TRIPS.map(({ ends, ms }) => ({ ends: ends.join(' '), ms, ...routeBetween(ends) }))
  return html`<div><svg viewBox="0 0 ${WIDTH} ${HEIGHT}" aria-hidden="true">
  <path class="land" d="${landPath()}"/>
  ${routes.map(({ ends, path }) => html`<path class="route" data-ends="${ends}" d="${path}"/>`)}
  ${routes.map(({ ends, ms, middle: [x, y] }) => html`<text data-ends="${ends}" x="${x}" y="${y - 0.8}">${ms} ms</text>`)}
  ${REGIONS.map(region => city(region))}
</svg>
<fieldset id="travel"><legend>Where the author is</legend>
  ${REGIONS.map(
    region => html`<label class="city" data-region="${region}">
    <input type="radio" name="region" value="${region}" autocomplete="off"${region === HOME ? html` checked` : ''}> ${PLACES[region].city}</label>`,
  )}
</fieldset></div>
<p id="story" role="status"></p>
<p id="alert" class="verdict bad" role="alert" hidden></p>`
}

function city(region: Region): Html {
  const [x, y] = pointOf(region)
  return html`<circle data-region="${region}" cx="${x.toFixed(1)}" cy="${y.toFixed(1)}" r="1"/>`
}

function followerCard(region: Region): Html {
  const { city } = PLACES[region]
  return html`<section class="panel" data-region="${region}">
  <h2>${city} <small data-value="delay">A follower there reads the feed</small></h2>
  <p class="region-lag" data-value="lag"></p>
  <button type="button" data-replication="stop">Stop replication</button>
  <button type="button" data-plug="out">Unplug ${city}</button>
  <div data-feed></div>
</section>`
}

function policyCard(name: PolicyName): Html {
  const { title, text } = ABOUT[name]
  return html`<section class="panel policy" data-policy="${name}">
  <h2>${title} <small>${text}</small></h2>
  <p class="facts"><span data-value="p50"></span> <span data-value="share"></span></p>
  <p class="counts">
    ${largeCount('violations', html`of <span data-value="ownReads">0</span> reads silently<br>missed her photo`)}
    ${largeCount('lostWritesReported', html`answered<br>“not here yet”`)}
    ${largeCount('failedRequests', 'failed')}
  </p>
  <div data-profile></div>
</section>`
}

export interface RegionsState {
  /** The regions that are cut off from all others. */
  readonly unplugged: readonly Region[]
  /** The regions that apply no writes of the others. */
  readonly stopped: readonly Region[]
  readonly health: Readonly<Record<string, RegionHealth>>
  readonly scores: readonly Score<PolicyName>[]
}
