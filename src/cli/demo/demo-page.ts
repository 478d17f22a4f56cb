/** The main page of the demo with one primary. Its script fills the panels with pages of the photo application. */
import { SESSION_CACHE } from '../../core/walk/outcome-of.ts'
import type { PresetName } from '../../database/presets.ts'
import type { ClusterState } from './backend.ts'
import { dashboardLinks } from './demo-dashboard.ts'
import { captionField, largeCount, page } from './photos/pages.ts'
import { pathOf } from './policies/policies.ts'
import { ABOUT_PRESET, DEFAULT_PRESET, PRESET_MENU, presetTitle } from './policies/presets.ts'
import type { PolicyName, Score } from './policies/scoreboard.ts'
import { type Html, html } from './web/html.ts'

/** The members of `ClusterState` describe the cluster of all policies except commit wait. */
export interface DemoState extends ClusterState {
  readonly lagMs: number
  /** The preset of the policy with sessions. */
  readonly preset: PresetName
  readonly nodes: readonly string[]
  readonly isFailingOver: boolean
  readonly ofCommitWait: ClusterState
  readonly scores: readonly Score<PolicyName>[]
}

interface Mode {
  readonly policy: PolicyName
  readonly title: string
  readonly promise: string
  readonly about: string
}

const MODES: readonly Mode[] = [
  {
    policy: 'latest',
    title: 'The default',
    promise: 'Everybody sees every post.',
    about: 'A replica serves a read only if it has every commit. So lag moves everybody’s reads to the primary.',
  },
  {
    policy: 'commit wait',
    title: 'Commit wait',
    promise: 'Everybody sees every post.',
    about: 'Posts wait up to about 100 ms for the replicas, which keeps reads on them up to that lag. Has its own cluster.',
  },
  {
    policy: 'tidemark',
    title: 'Sessions with tokens',
    promise: 'The device that posted sees the post.',
    about: '',
  },
]

/** The slider's values. The default and commit wait change their behaviour below 100 ms, so the steps are finer there. */
const LAG_STOPS = [0, 10, 20, 30, 50, 75, 100, 150, 200, 300, 500, 800, 1_000, 1_500, 2_000, 3_000]

/** One lag at which commit wait offloads more than the default, and one at which only sessions offload. Both are stops. */
const LAGS_TO_TRY_MS = [20, 2_000]

export function demoPage(state: DemoState): Html {
  const { lagMs, preset, nodes, primary, down } = state
  // Whoever has chosen a preset wants to see it.
  const chosen = preset === DEFAULT_PRESET ? 'latest' : 'tidemark'
  return page(
    'Tidemark demo',
    html`
<link rel="stylesheet" href="/log-line.css">
<header class="top">
  <h1>Tidemark</h1>
  <p>One primary and <output id="replicas">${replicas(nodes.filter(node => node !== primary && !down.includes(node)).length)}</output>:
  every write <strong>shows <output id="lag-text">${lagText(lagMs)}</output> late on a replica</strong>.</p>
  ${dashboardLinks({ latest: 'default', 'commit-wait': 'commit wait', sessions: 'sessions' })}
</header>
<main class="comparison">
  <form id="post" class="post" method="post" action="/latest/photos">
    ${captionField()}
    <button>Post</button>
    <button type="button" id="reload" class="plain">Reload</button>
    <label><input type="checkbox" id="auto-post" checked> Auto-post</label>
  </form>
  <div class="sides">
    ${side('any replica', 'Without Tidemark', 'Each read goes to a random replica.', true)}
    ${MODES.map(({ policy, title, promise }) => side(policy, `With Tidemark: ${title.toLowerCase()}`, promise, policy === chosen))}
  </div>
  ${modesPanel(state, chosen)}
  ${logPanel(nodes)}
  ${serversPanel(nodes)}
  <noscript><p>Without scripts, post on the author’s page <a href="/any-replica/me">without Tidemark</a> and <a href="/latest/me">with it</a>.</p></noscript>
</main>
<script src="/app.js" type="module"></script>`,
  )
}

/** The three readers under one policy. Hidden ones read too, so that every mode's card has numbers. */
function side(policy: PolicyName, title: string, promise: string, isShown: boolean): Html {
  return html`<section class="panel side" data-side="${policy}" data-path="/${pathOf(policy)}"${isShown ? '' : html` hidden`}>
  <h2>${title} <small>${promise}</small></h2>
  <p class="tally">
    ${largeCount('violations', html`of <span data-value="ownReads">0</span> reads missed the author’s own photo`)}
    <span class="incidents">${largeCount('failedRequests', 'failed')}${largeCount('lostWritesReported', 'reported as possibly lost')}</span>
    <output class="verdict lost" data-value="lostPhotos" hidden></output>
  </p>
  <div class="reader"><h3>The author <small>opens her profile right after each post</small></h3><div data-profile></div></div>
  <div class="reader other"><h3>Her second device <small data-value="secondDevice"></small></h3><div data-device></div></div>
  <div class="reader other"><h3>A follower <small>reads the feed</small></h3><div data-feed></div></div>
</section>`
}

function modesPanel({ lagMs, preset, nodes }: DemoState, chosen: PolicyName): Html {
  const stops = [...new Set([...LAG_STOPS, lagMs])].sort((a, b) => a - b)
  return html`<section class="panel">
  <h2>Why choose another mode? <small>Change the lag, and watch the share of reads on replicas. Click a mode to see it above.</small></h2>
  <div class="controls">
    <label class="lag">Replicas lag by <input type="range" name="lag" autocomplete="off" min="0" max="${stops.length - 1}" value="${stops.indexOf(lagMs)}" data-stops="${stops.join()}">
      <output id="lag-value">${lagText(lagMs)}</output></label>
    ${LAGS_TO_TRY_MS.map(ms => html`<button type="button" data-lag="${ms}">Try ${lagText(ms)}</button>`)}
    <button type="button" id="reset">Reset counts</button>
    <label>Sessions use <select name="preset" autocomplete="off">${PRESET_MENU.map(
      name =>
        html`<option value="${name}" data-about="${ABOUT_PRESET[name]}"${name === preset ? html` selected` : ''}>${presetTitle(name)}</option>`,
    )}</select></label>
  </div>
  <fieldset class="policies" id="policies"><legend>Tidemark’s mode</legend>
    ${MODES.map(mode => modeCard(mode, mode.policy === chosen, nodes, preset))}
  </fieldset>
</section>`
}

function modeCard({ policy, title, about }: Mode, checked: boolean, nodes: readonly string[], preset: PresetName): Html {
  return html`<label class="policy" data-policy="${policy}">
  <span class="name"><input type="radio" name="policy" value="${policy}" autocomplete="off"${checked ? html` checked` : ''}> ${title}</span>
  <span class="about" data-value="about">${policy === 'tidemark' ? ABOUT_PRESET[preset] : about}</span>
  <span class="score"><b data-value="share">–</b> <span>of <span data-value="reads">0</span> reads on replicas</span></span>
  <span class="bar" aria-hidden="true">${nodes.map((node, index) => html`<i class="node-${index}" data-node="${node}"></i>`)}<i class="node-cache" data-node="${SESSION_CACHE}"></i></span>
  <span class="facts" data-value="medians"></span>
</label>`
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
  <p class="why"><span id="why"></span> <a id="explain-token" href="/tidemark/token" target="_blank" hidden>Explain her token in the dashboard</a></p>
</section>`
}

/** The page's script shows the servers that are replicas, and labels their buttons. */
function serversPanel(nodes: readonly string[]): Html {
  const replica = (node: string) =>
    html`<p data-replica="${node}" hidden><b>${node}</b> <button type="button" data-control="pause"></button> <button type="button" data-control="kill"></button></p>`
  return html`<section class="panel">
  <h2>Break something <small>A paused replica receives no writes, but still answers. To lose a post, pause all replicas, post, and promote.</small></h2>
  <div class="servers">
    ${nodes.map(replica)}
    <button type="button" id="promote" aria-describedby="story blocked">Promote a replica</button>
    <p class="story"><output id="story">This kills the primary. Requests wait for the new one.</output> <output id="blocked"></output></p>
  </div>
</section>`
}

/** The number of replicas as text, such as `2 replicas`. The page's script has to build the same text. */
function replicas(count: number): string {
  return `${count === 0 ? 'no' : count} ${count < 2 ? 'replica' : 'replicas'}`
}

/** The page's script has to build the same text. */
function lagText(ms: number): string {
  return ms < 1_000 ? `${ms} ms` : `${(ms / 1_000).toFixed(1)} s`
}
