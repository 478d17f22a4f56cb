/** The pages of the photo application, and the parts that the main pages of both demos share. */
import { SESSION_CACHE } from '../../../core/walk/outcome-of.ts'
import { duration } from '../../format.ts'
import type { LogPosition } from '../policies/replication-log.ts'
import type { Score } from '../policies/scoreboard.ts'
import { type Html, html } from '../web/html.ts'
import type { Notice } from './notices.ts'
import { photoPicture } from './photo-picture.ts'
import { MAX_CAPTION_LENGTH } from './visitor.ts'

export interface Photo {
  readonly caption: string
}

export interface PhotoRow extends Photo {
  readonly id: number
  readonly author: string
}

export interface MissingPhoto extends Photo {
  /** Whether Tidemark has reported that the reader may lack a write. */
  readonly isReported: boolean
  /** Whether the read is to blame: the photo is neither lost nor reported. */
  readonly isMissed: boolean
}

/** The reader's own photos that a page lacks. */
export interface Missing {
  readonly newest: MissingPhoto | undefined
  readonly earlier: readonly MissingPhoto[]
}

/** What the page tells an author of a missing photo that is lost, or that Tidemark has reported. */
export interface LossTexts {
  /** Above the photos. */
  readonly verdict: string
  /** Before the captions of earlier photos. */
  readonly earlier: string
  /** On the photo's tile. */
  readonly tile: string
}

/** The result of one read, as the page shows it. */
export interface Shown {
  readonly photos: readonly Photo[]
  readonly missing: Missing
  readonly lossTexts: LossTexts
  /** A sentence for a missing photo that Tidemark has not reported. */
  readonly whyMissing: string
  /** What went wrong with the write before this read. */
  readonly notice: Notice | undefined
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

/** One of the large numbers on a policy's card. The page's script sets its value and its colour. */
export function largeCount(name: keyof Score, label: Html | string): Html {
  return html`<span class="score" data-count="${name}" data-verdict="none"><b data-value="${name}">0</b> <span>${label}</span></span>`
}

/** The field for a caption. The browser refuses one that is empty, too long or only spaces. */
export function captionField(): Html {
  return html`<input name="caption" aria-label="Caption" placeholder="Your caption" maxlength="${MAX_CAPTION_LENGTH}" pattern=".*\\S.*" title="A caption needs more than spaces." required autocomplete="off">`
}

/** The author's own profile. */
export function profilePage(shown: Shown): Html {
  return page(
    'Your profile',
    html`<main data-panel>${profileVerdict(shown)}${tiles(shown)}
${explanation(shown)}</main>
<form class="post" method="post" action="photos">${captionField()}<button>Post</button></form>`,
  )
}

/** The main page's script moves the sentence and the token to the replication log. */
function explanation({ why, token }: Shown): Html {
  return why === undefined ? html`` : html`<p data-token="${JSON.stringify(token ?? null)}">${why}</p>`
}

export function feedPage(shown: Shown): Html {
  const verdict =
    shown.missing.newest === undefined ? html`<p class="verdict">The feed, as ${servedBy(shown)}</p>` : profileVerdict(shown)
  return page('Feed', html`<main data-panel>${verdict}${tiles(shown)}</main>`)
}

function profileVerdict(shown: Shown): Html {
  if (shown.notice !== undefined) {
    const { headline, detail } = shown.notice
    return html`<p class="verdict notice" role="status"><strong>${headline}:</strong> ${detail}. This page was ${servedBy(shown)}</p>`
  }

  const { newest, earlier } = shown.missing
  if (newest?.isMissed) {
    return html`<p class="verdict bad" role="status"><strong>Your photo is missing!</strong> ${shown.whyMissing}</p>`
  }
  if (newest !== undefined) {
    const report = newest.isReported ? ', and Tidemark reported it' : ''
    return html`<p class="verdict lost" role="status"><strong>${shown.lossTexts.verdict}</strong>${report}.</p>`
  }
  if (earlier.length > 0) return earlierVerdict(shown)
  if (!shown.hasPosted) return html`<p class="verdict">Your profile, as ${servedBy(shown)}</p>`
  return html`<p class="verdict good" role="status"><strong>Your photo is here</strong>, ${servedBy(shown)}</p>`
}

/** For a page that has the author's newest photo, but lacks earlier ones. */
function earlierVerdict({ missing: { earlier }, lossTexts }: Shown): Html {
  const missed = earlier.filter(({ isMissed }) => isMissed)
  const [style, label, photos] = missed.length > 0 ? ['bad', 'Missing', missed] : ['lost', lossTexts.earlier, earlier]
  const captions = photos.map(({ caption }) => `“${caption}”`).join(', ')
  return html`<p class="verdict ${style}" role="status"><strong>Your photo is here, but not all earlier ones.</strong> ${label}: ${captions}.</p>`
}

/** The page for a request that was refused, or that the cluster could not serve. */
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

function tiles({ photos, missing: { newest }, lossTexts }: Shown): Html {
  return html`<ul class="tiles">${newest === undefined ? [] : [missingTile(newest, newest.isMissed ? 'your photo is missing!' : lossTexts.tile)]}${photos.map(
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
