// What the pages of `tidemark demo` have in common, with and without `--regions`.
const MAX_BACK_OFF_MS = 4000
export const CAPTIONS = [
  'Low tide',
  'The lighthouse',
  'Ripples in the sand',
  'Seals',
  'A red buoy',
  'Driftwood',
  'The ferry',
  'Evening sail',
  'Oyster catchers',
  'High water',
  'Fishing nets',
  'The old pier',
  'Salt marsh',
  'Spring tide',
  'A crab',
  'North wind',
]

export const find = selector => document.querySelector(selector)

/** A screen reader announces every change of an `output`, so the same text is not set again. */
export function setText(element, text) {
  if (element.textContent !== text) element.textContent = text
}

/** Calls `onState` with each new state. A browser opens only six connections to a server, so a hidden tab closes its stream. */
export function watchState(onState) {
  let stream
  const follow = () => {
    stream?.close()
    stream = document.hidden ? undefined : new EventSource('/events')
    stream?.addEventListener('message', event => onState(JSON.parse(event.data)))
  }
  document.addEventListener('visibilitychange', follow)
  follow()
}

/** Shows the main part of a page of the application. Returns whether the request succeeded. */
export async function show(target, request) {
  try {
    const response = await request
    const page = new DOMParser().parseFromString(await response.text(), 'text/html')
    const panel = page.querySelector('[data-panel]')
    if (panel === null) throw new Error(page.body.textContent)
    // After a failed request, the old photos stay on the page.
    const before = target.querySelector('.verdict')
    if (!response.ok && before !== null) before.replaceWith(...panel.childNodes)
    else target.replaceChildren(...panel.childNodes)
    return response.ok
  } catch (error) {
    target.textContent = `The demo does not answer: ${error.message}`
    return false
  }
}

/** Shows the counts that all policies have. Returns a function that sets the text of another element of the card. */
export function showCounts(card, score) {
  const set = (name, text) => {
    card.querySelector(`[data-value="${name}"]`).textContent = text
  }
  for (const name of ['violations', 'ownReads', 'failedRequests', 'lostWritesReported']) set(name, score[name])

  for (const [name, verdict] of Object.entries(verdictsOf(score))) {
    card.querySelector(`[data-count="${name}"]`).dataset.verdict = verdict
  }
  return set
}

/** The colour of each large number. "0 missed" is green only if no request has left the author without her photo. */
function verdictsOf({ violations, ownReads, failedRequests, lostWritesReported, lostPhotos }) {
  const isFlawless = ownReads > 0 && failedRequests === 0 && lostWritesReported === 0 && lostPhotos === 0
  return {
    violations: violations > 0 ? 'bad' : isFlawless ? 'good' : 'none',
    lostWritesReported: lostWritesReported > 0 ? 'warn' : 'none',
    failedRequests: failedRequests > 0 ? 'bad' : 'none',
  }
}

/**
 * Calls the action repeatedly, never two calls at once. After each failure in a row the pause doubles, up to MAX_BACK_OFF_MS.
 * It goes on in a hidden tab, because a dashboard in another tab shows these requests.
 */
export async function repeat(everyMs, action) {
  let failures = 0
  for (;;) {
    const pauseMs = failures === 0 ? everyMs : Math.max(everyMs, Math.min(125 * 2 ** failures, MAX_BACK_OFF_MS))
    await new Promise(resolve => setTimeout(resolve, pauseMs))
    failures = (await action()) === false ? failures + 1 : 0
  }
}
