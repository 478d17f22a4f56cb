// Prints the calls of one warm operation in order, with their source lines: `npm run trace -- read`. Any operation of
// operations.mjs can be traced. It runs on db.pool with default options, unless you add `--knex` or `--sessions`.
//
//   --all    also print the core's bookkeeping, and the helpers that call nothing else
//   --files  print each file that the operation enters, with its calls and lines
//
// The last line counts everything, including callbacks, accessors and constructors.
import { createHook } from 'node:async_hooks'
import { readFileSync } from 'node:fs'
import { registerHooks } from 'node:module'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { load, resolve } from './trace/instrument.mjs'

const RUNS = 30
/** Lets the replica catch up between two runs. */
const PAUSE_MS = 10
const ROOT = new URL('../', import.meta.url)
const SOURCE = `${ROOT}src/`
const BOOKKEEPING = /^src\/(core\/(support|position|events|node|cluster|fairness)|modes\/sessions\/token)\//

Error.stackTraceLimit = Number.POSITIVE_INFINITY
registerHooks({ load, resolve })
const { CHOICES, withOperation } = await import('./cases.mjs')

const { knex, sessions } = CHOICES
const options = { knex, sessions, all: { type: 'boolean' }, files: { type: 'boolean' } }
const { values, positionals } = parseArgs({ options, allowPositionals: true })
const [operation = 'read'] = positionals

await withOperation(operation, values, async run => {
  const runs = []
  for (let i = 0; i < RUNS; i++) {
    await sleep(PAUSE_MS)
    runs.push(await record(run))
  }

  const calls = usualOf(runs)
  const files = filesOf(calls)
  if (values.files) printFiles(files)
  else printCalls(calls)

  const lines = files.reduce((sum, file) => sum + file.lines, 0)
  console.log(`In all: ${calls.length} calls in ${files.length} files, which have ${lines} lines`)
})

/** A run of the most frequent length. In the others the monitor has worked meanwhile, or a connection was opened. */
function usualOf(runs) {
  const byLength = [...Map.groupBy(runs, run => run.length).values()]
  return byLength.reduce((most, group) => (group.length > most.length ? group : most))[0]
}

function filesOf(calls) {
  return [...Map.groupBy(calls, call => call.file)].map(([file, { length }]) => {
    const lines = readFileSync(new URL(file, ROOT), 'utf8').trimEnd().split('\n').length
    return { file, calls: length, lines }
  })
}

/** Runs the operation once, and returns its calls. */
async function record(run) {
  const calls = []
  let callers = []
  const onNewStack = createHook({ before: () => callers.splice(0) }).enable()

  globalThis.traceCall = call => {
    const depth = stackDepth()
    callers = callers.filter(caller => caller.depth < depth)

    const isShown = call.name !== undefined && (values.all || !BOOKKEEPING.test(call.file))
    const recorded = { ...call, isShown, depth, indent: callers.length, isLeaf: true }
    for (const caller of callers) caller.isLeaf = false
    calls.push(recorded)
    if (isShown) callers.push(recorded)
  }

  try {
    await run()
    return calls
  } finally {
    globalThis.traceCall = undefined
    onNewStack.disable()
  }
}

function stackDepth() {
  const frames = new Error().stack.split('\n')
  return frames.filter(frame => frame.includes(SOURCE) && !frame.includes('at async ')).length
}

function printFiles(files) {
  console.log('calls  lines  file')
  for (const { file, calls, lines } of files.toSorted((a, b) => a.file.localeCompare(b.file))) {
    console.log(`${String(calls).padStart(5)}  ${String(lines).padStart(5)}  ${file}`)
  }
}

function printCalls(calls) {
  const rows = calls
    .filter(call => call.isShown && (values.all || !call.isLeaf))
    .map(call => ({ ...call, label: ' '.repeat(call.indent) + call.name }))
  const width = Math.max(...rows.map(({ label }) => label.length))

  for (const { label, file, line } of rows) console.log(`${label.padEnd(width)}  ${file}:${line}`)
  console.log(`Shown: ${rows.length} calls in ${new Set(rows.map(({ file }) => file)).size} files`)
}
