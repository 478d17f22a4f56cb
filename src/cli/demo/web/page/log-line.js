// Draws the replication log as a line, with a mark for each server and one for the author's token.
//
// The line keeps the order of positions, but not their distances. A delayed PostgreSQL replica stops just before the commit
// record, so on a scale of bytes it would seem to have the photo already. Instead, each position at which the page has seen
// the primary or the token is one step, and any other position stands halfway between two steps.
import { find } from './shared.js'

/** The marks move to the right until the line has this many steps. It then begins again at the slowest server. */
const STEPS = 6
/** Limits the steps while a replica is far behind. */
const MAX_STEPS = 40

/** The offsets of the steps, in ascending order, and the log to which they belong. */
let steps = []
let drawnLog

/** `authorsToken`: the position in the token of her last read, or `undefined`. */
export function drawLog({ policy, nodes, primary, down, paused, positions }, authorsToken) {
  const servers = Object.values(positions)
  const timeline = servers[0]?.timeline
  const usesTokens = policy === 'tidemark'
  const token = usesTokens && authorsToken?.timeline === timeline ? authorsToken : undefined

  // The primary has reached every position that a token or a replica has, even if its own last poll is older.
  const known = token === undefined ? servers : [...servers, token]
  const [head] = known.toSorted((a, b) => b.offset - a.offset)
  updateSteps(`${policy} ${timeline}`, servers, [head, token])

  drawMark(find('#token'), token, token ? '' : usesTokens ? 'comes with her next post' : 'not used in this mode')
  moveTo(find('#written'), head)

  for (const [index, node] of nodes.entries()) {
    const mark = find(`[data-mark="${node}"]`)
    mark.style.setProperty('--index', index)

    if (down.includes(node)) drawMark(mark, undefined, 'down')
    else if (node === primary) drawMark(mark, head, 'primary')
    else if (paused.includes(node)) drawMark(mark, positions[node], 'paused')
    else drawMark(mark, positions[node], describeReplica(positions[node], token))
  }
}

function describeReplica(position, token) {
  if (position === undefined) return 'position unknown'
  if (token === undefined) return 'replica'
  return position.offset < token.offset ? 'behind her token' : 'has reached her token'
}

function updateSteps(log, servers, newest) {
  if (servers.length === 0) return

  const slowest = Math.min(...servers.map(({ offset }) => offset))
  if (log !== drawnLog) steps = [slowest]
  drawnLog = log

  const offsets = newest.flatMap(position => position?.offset ?? [])
  const isFull = new Set([...steps, ...offsets]).size > STEPS
  const kept = isFull ? steps.filter(step => step >= slowest).slice(-MAX_STEPS) : steps
  steps = [...new Set([...kept, ...offsets])].sort((a, b) => a - b)
}

function drawMark(mark, position, note) {
  mark.classList.toggle('absent', position === undefined)
  mark.querySelector('code').textContent = position?.text ?? ''
  mark.querySelector('small').textContent = note
  moveTo(mark, position)
}

/** Sets `--at`, which is 0 at the line's left end and 1 at its right end. */
function moveTo(element, position) {
  const step = position === undefined ? 0 : stepOf(position.offset)
  element.style.setProperty('--at', step / (Math.max(STEPS, steps.length) + 1))
}

function stepOf(offset) {
  const passed = steps.filter(step => step <= offset).length
  return steps.includes(offset) ? passed : passed + 0.5
}
