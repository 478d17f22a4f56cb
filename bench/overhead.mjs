// Measures what db.pool costs over pg's own pool, in turns, with the same servers and pool settings.
import { IN_FLIGHT, withPaths } from './cases.mjs'
import { machine, postgresOf } from './machine.mjs'
import { isChosen, measured, ratios } from './measure.mjs'
import { measureRequests } from './overhead/requests.mjs'

/** V8 compiles a function only after thousands of calls. */
const WARM_UP_MS = 3_000

export function run(settings) {
  return withPaths(async (paths, cluster) => {
    const rows = { ...(await measureRequests(cluster, settings)), ...(await measureRatios(paths, settings)) }
    const result = { machine: machine(await postgresOf(cluster)), ratios: rows }
    return { result, table: printRatios(result.ratios).join('\n') }
  })
}

export async function measureRatios(paths, { quick, rounds, only, progress }) {
  const result = {}
  for (const [name, [baseline, work]] of Object.entries(paths)) {
    if (!isChosen(name, only)) continue
    progress(`${name}: warming up`)
    for (const each of [baseline, work]) await measured(each, IN_FLIGHT, quick ? 200 : WARM_UP_MS)
    const settings = { inFlight: IN_FLIGHT, rounds: rounds ?? (quick ? 7 : 21), roundMs: quick ? 200 : 500, progress }
    result[name] = { [IN_FLIGHT]: (await ratios({ raw: baseline, [name]: work }, settings))[name] }
  }
  return result
}

const row = (name, ...cells) => `${name.padEnd(16)}${cells.map(cell => String(cell).padStart(11)).join('')}`

export function printRatios(byPath) {
  const lines = ["throughput relative to the driver's pool (higher is better), and CPU µs in Node each", '']
  lines.push(row('', 'median', 'min', 'max', 'CPU raw', 'CPU own', 'ratio'))
  for (const [name, byConcurrency] of Object.entries(byPath)) {
    const { median, min, max, cpu } = byConcurrency[IN_FLIGHT]
    lines.push(row(name, median, min, max, cpu.baselineUs, cpu.ownUs, cpu.ratio))
  }
  return lines
}
