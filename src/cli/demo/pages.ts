/** The pages of the photo application, and the parts that the main pages of both demos share. */
import { SESSION_CACHE } from '../../core/routing/outcome-of.js'
import { duration } from '../format.js'
import { type Html, html } from './html.js'
import type { Notice } from './notices.js'
import { photoPicture } from './photo-picture.js'
import type { LogPosition } from './replication-log.js'
import type { Score } from './scoreboard.js'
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
    shown.missing === undefined ? html`<p class="verdict">The feed, as ${servedBy(shown)}</p>` : profileVerdict(shown)
  return page('Feed', html`<main data-panel>${verdict}${tiles(shown)}</main>`)
}

function profileVerdict(shown: Shown): Html {
  if (shown.notice !== undefined) {
    const { headline, detail } = shown.notice
    return html`<p class="verdict notice" role="status"><strong>${headline}:</strong> ${detail}. This page was ${servedBy(shown)}</p>`
  }
  if (shown.lost) {
    return html`<p class="verdict lost" role="status"><strong>${shown.lossTexts.verdict}</strong>, and Tidemark reported it.</p>`
  }
  if (shown.missing !== undefined) {
    return html`<p class="verdict bad" role="status"><strong>Your photo is missing!</strong> ${shown.whyMissing}</p>`
  }
  if (!shown.hasPosted) return html`<p class="verdict">Your profile, as ${servedBy(shown)}</p>`
  return html`<p class="verdict good" role="status"><strong>Your photo is here</strong>, ${servedBy(shown)}</p>`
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
