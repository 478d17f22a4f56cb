// Prints the calls of one warm operation on db.pool in order, with their source lines: `npm run trace -- read`. Any operation
// of operations.mjs can be traced. `--all` adds the core's bookkeeping, and the helpers that call nothing else.
import { createHook } from 'node:async_hooks'
import { register } from 'node:module'
import { parseArgs } from 'node:util'

const RUNS = 30
const SOURCE = new URL('../src/', import.meta.url).href
const BOOKKEEPING = /^src\/core\/(support|position|token|events|node|cluster|fairness)\//

const { values, positionals } = parseArgs({ options: { all: { type: 'boolean' } }, allowPositionals: true })
const [operation = 'read'] = positionals

Error.stackTraceLimit = Number.POSITIVE_INFINITY
register('./trace/instrument.mjs', import.meta.url)
const { withPaths } = await import('./cases.mjs')

await withPaths(async paths => {
  if (!Object.hasOwn(paths, operation)) {
    console.error(`"${operation}" cannot be traced; choose one of ${Object.keys(paths).join(', ')}`)
    process.exitCode = 1
    return
  }

  const [, throughTidemark] = paths[operation]
  const runs = []
  for (let i = 0; i < RUNS; i++) runs.push(await record(throughTidemark))

  // In longer runs the monitor has worked meanwhile, or a connection was opened.
  print(runs.reduce((shortest, run) => (run.length < shortest.length ? run : shortest)))
})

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

function print(calls) {
  const rows = calls
    .filter(call => call.isShown && (values.all || !call.isLeaf))
    .map(call => ({ ...call, label: ' '.repeat(call.indent) + call.name }))
  const width = Math.max(...rows.map(({ label }) => label.length))

  for (const { label, file, line } of rows) console.log(`${label.padEnd(width)}  ${file}:${line}`)
  console.log(`${rows.length} calls in ${new Set(rows.map(({ file }) => file)).size} files`)
}
