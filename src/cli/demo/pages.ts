import { SESSION_CACHE } from '../../core/routing/outcome-of.js'
import type { PresetName } from '../../core/routing/presets.js'
import { duration } from '../format.js'
import { dashboardLinks } from './demo-dashboard.js'
import type { FailoverState } from './failover.js'
import { type Html, html } from './html.js'
import { photoPicture } from './photo-picture.js'
import { ABOUT_PRESET, presetMenu, presetTitle } from './presets.js'
import type { LogPosition, ServerPositions } from './replication-log.js'
import type { PolicyName, Score } from './scoreboard.js'
import { MAX_CAPTION_LENGTH } from './visitor.js'

export interface Photo {
  readonly caption: string
}

/** What the page tells an author whose newest photo is missing from a page, if Tidemark has reported it. */
export interface LossTexts {
  /** Above the photos. */
  readonly verdict: string
  /** On the photo's tile. */
  readonly tile: string
}

/** The result of one read, as the page shows it. */
export interface Shown {
  readonly photos: readonly Photo[]
  /** The reader's own newest photo, if the read missed it. */
  readonly missing: Photo | undefined
  /** Whether Tidemark reported that the author's missing photo may be lost. */
  readonly lost: boolean
  readonly lossTexts: LossTexts
  /** Whether the reader has posted under the current policy. */
  readonly hasPosted: boolean
  readonly node: string
  /** Whether the primary served the read. */
  readonly onPrimary: boolean
  readonly elapsedMs: number
  /** Which server answered and why, in one sentence. */
  readonly why: string | undefined
  readonly token: LogPosition | undefined
}

const ABOUT: Readonly<Record<PolicyName, { readonly title: string; readonly text: string }>> = {
  'any replica': {
    title: 'Any replica',
    text: 'Each read goes to a random replica. Authors miss the photo they have just posted.',
  },
  primary: { title: 'Primary', text: 'All reads go to the primary. Authors miss nothing, and the replicas do no work.' },
  tidemark: { title: 'Tidemark: sessions', text: '' },
  'commit wait': {
    title: 'Tidemark: commit wait',
    text: 'Posts wait up to about 100 ms for replicas. With more lag, the primary serves. Has its own cluster.',
  },
}

/** The slider's values. Commit wait behaves differently below and above 100 ms, so the steps are finer there. */
const LAG_STOPS = [0, 10, 20, 30, 50, 75, 100, 150, 200, 300, 500, 800, 1_000, 1_500, 2_000, 3_000]

/** A lag at which commit wait keeps its reads on the replicas. One of `LAG_STOPS`. */
const LOW_LAG_MS = 20

/**
 * The demo's main page. A script in the browser fills its two panels: the author's profile, and the feed that a follower sees.
 */
export function demoPage({ policy, lagMs, preset, nodes, primary, down, failover, scores }: DemoState): Html {
  const stops = [...new Set([...LAG_STOPS, lagMs])].sort((a, b) => a - b)
  return page(
    'Tidemark demo',
    html`
<link rel="stylesheet" href="/log-line.css">
<header class="top">
  <h1>Tidemark</h1>
  <p>One primary and <output id="replicas">${replicas(nodes.filter(node => node !== primary && !down.includes(node)).length)}</output>:
  every write <strong>shows <output id="lag-text">${lagText(lagMs)}</output> late on a replica</strong>.</p>
  ${dashboardLinks({ sessions: 'sessions', 'commit-wait': 'commit wait' })}
</header>
<form id="controls" class="controls">
  <label class="lag">Replicas lag by <input type="range" name="lag" autocomplete="off" min="0" max="${stops.length - 1}" value="${stops.indexOf(lagMs)}" data-stops="${stops.join()}">
    <output id="lag-value">${lagText(lagMs)}</output></label>
  <button type="button" id="low-lag" value="${LOW_LAG_MS}">Try ${lagText(LOW_LAG_MS)}</button>
  <label><input type="checkbox" id="auto-post" checked> Auto-post</label>
  <label><input type="checkbox" id="take-turns" checked> Modes take turns</label>
  <label>Pattern <select name="preset" autocomplete="off">${presetMenu(preset).map(
    name =>
      html`<option value="${name}" data-about="${ABOUT_PRESET[name]}"${name === preset ? html` selected` : ''}>${presetTitle(name)}</option>`,
  )}</select></label>
  <button type="button" id="reset">Start over</button>
</form>
<form id="failover" class="failover" method="post" action="/promote">
  <button aria-describedby="blocked"${failover.blocked === null ? '' : html` disabled`}>Promote a replica</button>
  <p><output id="story">${failover.story ?? STORY_TO_COME}</output> <output id="blocked">${failover.blocked ?? ''}</output></p>
</form>
<fieldset class="policies four" id="policies"><legend>Where reads go</legend>
  ${scores.map(({ name }) => policyCard(name, name === policy, nodes, preset))}
</fieldset>
<div class="panels">
  <p class="turn">Where reads go now: <a id="turn" href="#policies">${ABOUT[policy].title}</a></p>
  ${logPanel(nodes)}
  <section class="panel">
    <h2>The author <small>posts, and looks at her own profile at once</small></h2>
    <form id="post" class="post" method="post" action="/photos">
      <input name="caption" aria-label="Caption" placeholder="Your caption" maxlength="${MAX_CAPTION_LENGTH}" required autocomplete="off">
      <button>Post</button>
      <button type="button" id="reload" class="plain">Reload</button>
    </form>
    <div id="profile"></div>
  </section>
  <section class="panel">
    <h2>A follower <small>has posted nothing, and looks at the feed</small></h2>
    <div id="feed"></div>
  </section>
</div>
<noscript><p>Without scripts the two sides are two pages: <a href="/me">the author’s</a> and <a href="/feed">the feed</a>.</p></noscript>
<script src="/app.js" type="module"></script>`,
  )
}

/** The page's script moves the marks. Their colours are also the legend of the cards' bars. */
function logPanel(nodes: readonly string[]): Html {
  const label = (name: string) => html`<span><b>${name}</b> <code></code> <small></small></span>`
  return html`<section class="panel log">
  <h2>The replication log <small>not to scale</small></h2>
  <div class="marks">
    <p class="mark absent" id="token">${label('The author’s token')}</p>
    <div class="track"><div id="written"></div></div>
    ${nodes.map((node, index) => html`<p class="mark absent node-${index}" data-mark="${node}">${label(node)}</p>`)}
  </div>
  <p id="why"></p>
</section>`
}

/** One of the large numbers on a policy's card. The page's script sets its value and its colour. */
export function largeCount(name: keyof Score, label: Html | string): Html {
  return html`<span class="score" data-count="${name}" data-verdict="none"><b data-value="${name}">0</b> <span>${label}</span></span>`
}

function policyCard(name: PolicyName, checked: boolean, nodes: readonly string[], preset: PresetName): Html {
  const { title, text } = ABOUT[name]
  return html`<label class="policy" data-policy="${name}">
  <span class="name"><input type="radio" name="policy" value="${name}"${checked ? html` checked` : ''}> ${title}</span>
  <span class="about" data-value="about">${name === 'tidemark' ? ABOUT_PRESET[preset] : text}</span>
  ${largeCount('violations', html`of <span data-value="ownReads">0</span> reads missed the author’s own photo`)}
  <span class="incidents">${largeCount('failedRequests', 'failed')}${largeCount('lostWritesReported', 'reported as possibly lost')}</span>
  <span class="bar" aria-hidden="true">${nodes.map((node, index) => html`<i class="node-${index}" data-node="${node}"></i>`)}<i class="node-cache" data-node="${SESSION_CACHE}"></i></span>
  <span class="costs"><span><b data-value="share">–</b> of reads on the primary</span>
    <span><b data-value="writeP50">–</b> per write (median)</span></span>
  <span class="facts"><span data-value="reads">no reads yet</span><span data-value="p50"></span></span>
</label>`
}

const STORY_TO_COME = 'This kills the primary and promotes a replica. In every mode, requests wait for the new primary.'

/** The author's own profile. */
export function profilePage(shown: Shown): Html {
  return page(
    'Your profile',
    html`<main data-panel>${profileVerdict(shown)}${tiles(shown)}
${explanation(shown)}</main>
<form class="post" method="post" action="photos"><input name="caption" aria-label="Caption" maxlength="${MAX_CAPTION_LENGTH}" required><button>Post</button></form>`,
  )
}

/** The main page's script moves the sentence and the token to the replication log. */
function explanation({ why, token }: Shown): Html {
  return why === undefined ? html`` : html`<p data-token="${JSON.stringify(token ?? null)}">${why}</p>`
}

export function feedPage(shown: Shown): Html {
  const verdict =
    shown.missing === undefined ? html`<p class="verdict">The feed, as ${servedBy(shown)}</p>` : profileVerdict(shown)
  return page('Feed', html`<main data-panel>${verdict}${tiles(shown)}</main>`)
}

function profileVerdict(shown: Shown): Html {
  if (shown.lost) {
    return html`<p class="verdict lost" role="status"><strong>${shown.lossTexts.verdict}</strong>, and Tidemark reported it.</p>`
  }
  if (shown.missing !== undefined) {
    return html`<p class="verdict bad" role="status"><strong>Your photo is missing!</strong> ${shown.node} has not applied it yet.</p>`
  }
  if (!shown.hasPosted) return html`<p class="verdict">Your profile, as ${servedBy(shown)}</p>`
  return html`<p class="verdict good" role="status"><strong>Your photo is here</strong>, ${servedBy(shown)}</p>`
}

/** The page for a request that the cluster could not serve. */
export function failurePage(what: string, reason: string): Html {
  return page(
    'Not now',
    html`<main data-panel><p class="verdict bad" role="status"><strong>${what}:</strong> ${reason}.</p></main>`,
  )
}

function servedBy({ node, onPrimary, elapsedMs }: Shown): Html {
  if (node === SESSION_CACHE) return html`served from <b>memory</b> in ${duration(elapsedMs)}.`
  const role = onPrimary ? ', the primary,' : ''
  return html`served by <b>${node}</b>${role} in ${duration(elapsedMs)}.`
}

function tiles({ photos, missing, lost, lossTexts }: Shown): Html {
  return html`<ul class="tiles">${missing === undefined ? [] : [missingTile(missing, lost ? lossTexts.tile : 'your photo is missing!')]}${photos.map(
    ({ caption }) => html`<li>${photoPicture(caption)}<span>${caption}</span></li>`,
  )}</ul>`
}

function missingTile({ caption }: Photo, why: string): Html {
  return html`<li class="missing"><em>${why}</em><span>${caption}</span></li>`
}

export function page(title: string, body: Html): Html {
  return html`<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark">
<title>${title}</title>
<link rel="stylesheet" href="/style.css">
<body>${body}</body>
</html>
`
}

/** The number of replicas as text, such as `2 replicas`. The page's script has to build the same text. */
function replicas(count: number): string {
  return `${count === 0 ? 'no' : count} ${count < 2 ? 'replica' : 'replicas'}`
}

/** The page's script has to build the same text. */
function lagText(ms: number): string {
  return ms < 1_000 ? `${ms} ms` : `${(ms / 1_000).toFixed(1)} s`
}

export interface DemoState {
  readonly policy: PolicyName
  readonly lagMs: number
  /** The preset of the policy "Tidemark". */
  readonly preset: PresetName
  readonly nodes: readonly string[]
  /** The name of the current primary. While there is none, the name of the last primary. */
  readonly primary: string
  readonly down: readonly string[]
  readonly positions: ServerPositions
  readonly failover: FailoverState
  readonly scores: readonly Score<PolicyName>[]
}
