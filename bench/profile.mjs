// Shows where the CPU time of one operation goes: the functions by their own time, in CPU microseconds per operation.
// `npm run --silent build && node bench/profile.mjs (read|write|…) [--knex] [--sessions | --plain]`
import { Session } from 'node:inspector/promises'
import { parseArgs } from 'node:util'
import { CHOICES, withOperation } from './cases.mjs'
import { busily } from './latest/load.mjs'
import { IN_FLIGHT } from './operations.mjs'

const { values, positionals } = parseArgs({ options: CHOICES, allowPositionals: true })
const [name = 'read'] = positionals
const WARM_UP_MS = 3_000
const FOR_MS = 10_000
const ROWS_SHOWN = 40

await withOperation(name, values, async work => {
  await cpuUsPerOperation(work, WARM_UP_MS)

  const inspector = new Session()
  inspector.connect()
  await inspector.post('Profiler.enable')
  await inspector.post('Profiler.setSamplingInterval', { interval: 200 })
  await inspector.post('Profiler.start')
  const cpuUs = await cpuUsPerOperation(work, FOR_MS)
  const { profile } = await inspector.post('Profiler.stop')

  console.log(`${name}, ${IN_FLIGHT} in flight: ${cpuUs.toFixed(1)} µs of CPU each, all threads`)
  for (const [frame, share] of selfTimes(profile).slice(0, ROWS_SHOWN)) {
    console.log(`${(share * cpuUs).toFixed(2).padStart(7)} ${(share * 100).toFixed(1).padStart(5)} %  ${frame}`)
  }
})

async function cpuUsPerOperation(work, forMs) {
  const before = process.cpuUsage()
  // Drops the rows, which would otherwise fill the heap.
  const { length } = await busily(IN_FLIGHT, forMs, async () => void (await work()))
  const { user, system } = process.cpuUsage(before)
  return (user + system) / length
}

/** Returns `[frame, share]` of all samples that are not idle, the highest share first. */
function selfTimes({ nodes, samples, timeDeltas }) {
  const frames = new Map(nodes.map(({ id, callFrame }) => [id, nameOf(callFrame)]))
  const spent = new Map()
  let total = 0
  for (const [i, node] of samples.entries()) {
    const frame = frames.get(node)
    if (frame === '(idle)') continue
    spent.set(frame, (spent.get(frame) ?? 0) + timeDeltas[i])
    total += timeDeltas[i]
  }
  return [...spent].map(([frame, time]) => [frame, time / total]).sort(([, a], [, b]) => b - a)
}

function nameOf({ functionName, url, lineNumber }) {
  const file = url.replace(/^.*\/(?=(dist|node_modules|bench)\/)/, '')
  return `${functionName || '(anonymous)'}${file === '' ? '' : `  ${file}:${lineNumber + 1}`}`
}
