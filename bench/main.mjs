// One command for each benchmark.
import { parseArgs } from 'node:util'

const BENCHMARKS = {
  overhead: engine => import(engine === 'mysql' ? './mysql-overhead.mjs' : './overhead.mjs'),
  presets: () => import('./presets.mjs'),
  compare: () => import('./compare.mjs'),
  scale: () => import('./scale.mjs'),
  latest: () => import('./latest.mjs'),
  relief: () => import('./relief.mjs'),
  fleet: () => import('./fleet.mjs'),
  flood: () => import('./flood.mjs'),
  regions: () => import('./regions.mjs'),
  proxy: () => import('./proxy.mjs'),
  clients: () => import('./clients.mjs'),
}

/** The options that only some benchmarks take. */
const ONLY_FOR = {
  engine: ['overhead'],
  main: ['compare'],
  'slot-ms': ['compare', 'scale'],
  rounds: ['compare', 'overhead', 'proxy', 'relief'],
  only: ['compare', 'scale', 'clients', 'relief'],
  lag: ['compare'],
  mix: ['compare', 'scale'],
  replicas: ['scale'],
}

const HELP = `Measures Tidemark against other solutions, on a separate test cluster. They take turns within one run.

Usage: npm run bench -- <benchmark> [options]

Benchmarks:
  overhead  What Tidemark costs over the raw driver (six minutes)
  presets   The six presets side by side (three minutes)
  compare   The same HTTP application on each of the usual ways to read from replicas (half an hour)
  scale     What 1, 2, 4 and 8 replicas gain, in a model of servers with a fixed capacity (six minutes)
  latest    The replicas' share of reads with the guarantee latest, under steady writes (80 seconds)
  relief    How much of the primary's CPU each way saves, with page and write times (five minutes; on Linux)
  fleet     What idle routers cost the servers (nine minutes; on Linux)
  flood     What one client's flood does to other users (eight minutes)
  regions   Users who travel between regions that take writes, against everything in one region (three minutes)
  proxy     What tidemark proxy costs, against PgBouncer and pgpool-II, and its memory (five minutes; on Linux)
  clients   Django, Rails, JDBC and others through two proxies: missed writes, and the replicas' share (two minutes)

Options:
      --quick      The same in less time. Use it to try a benchmark, and do not quote its numbers (compare, scale: three minutes)
      --engine E   overhead only: postgres or mysql. Default postgres
      --main       compare only: just the main options, with two replicas and 16 clients (six minutes)
      --slot-ms N  compare, scale: length of one measurement. Default 2500 (--main 2000, --quick 350); scale 4000 (--quick 1200)
      --rounds N   compare, proxy, relief, overhead: how often each variant is measured. Default 2 (--quick 1); overhead 21 or more (--quick 7); proxy 5; relief 3
      --only TEXT  compare, scale, clients, relief: just the options whose names contain TEXT; may be repeated
      --lag MS     compare only: just one lag of the replicas: 0, 50, 500 or paused
      --mix NAME   compare, scale: just one mix of reads and writes: read-heavy or balanced
      --replicas N scale only: just this number of replicas, from 1 to 8
      --json       Print one JSON object
  -h, --help       Show this

docs/performance.md explains each number. Exit codes: 0 measured, 1 failed, 2 the command line was not understood.`

function refuse(message) {
  console.error(`bench: ${message}\nRun 'npm run bench -- --help' to see the options.`)
  process.exit(2)
}

function wholeNumber(option, text, min, max) {
  if (text === undefined) return undefined
  const value = Number(text)
  if (Number.isInteger(value) && value >= min && value <= max) return value
  return refuse(`${option} is a whole number from ${min} to ${max}, not '${text}'`)
}

function oneOf(option, text, choices) {
  if (text === undefined || choices.includes(text)) return text
  return refuse(`${option} is one of ${choices.join(', ')}, not '${text}'`)
}

function parsed() {
  try {
    return parseArgs({
      allowPositionals: true,
      options: {
        json: { type: 'boolean', default: false },
        quick: { type: 'boolean', default: false },
        engine: { type: 'string' },
        main: { type: 'boolean' },
        replicas: { type: 'string' },
        'slot-ms': { type: 'string' },
        rounds: { type: 'string' },
        only: { type: 'string', multiple: true },
        lag: { type: 'string' },
        mix: { type: 'string' },
        help: { type: 'boolean', short: 'h', default: false },
      },
    })
  } catch (error) {
    // Drops the second sentence of Node's message. It is about positional arguments that begin with a dash.
    return refuse(error.message.split('. ')[0])
  }
}

const {
  positionals: [name, ...rest],
  values,
} = parsed()
if (values.help) {
  console.log(HELP)
  process.exit(0)
}
if (!Object.hasOwn(BENCHMARKS, name ?? '') || rest.length > 0) {
  refuse(`expected one of ${Object.keys(BENCHMARKS).join(', ')}, not '${[name, ...rest].join(' ')}'`)
}
for (const [option, names] of Object.entries(ONLY_FOR)) {
  if (values[option] !== undefined && !names.includes(name)) refuse(`--${option} is for ${names.join(' and ')}`)
}
const slotMs = wholeNumber('--slot-ms', values['slot-ms'], 100, 60_000)
const rounds = wholeNumber('--rounds', values.rounds, 1, 100)
const replicas = wholeNumber('--replicas', values.replicas, 1, 8)
const lag = oneOf('--lag', values.lag, ['0', '50', '500', 'paused'])
const mix = oneOf('--mix', values.mix, ['read-heavy', 'balanced'])
const { run } = await BENCHMARKS[name](oneOf('--engine', values.engine, ['postgres', 'mysql']))
const progress = text => process.stderr.isTTY && process.stderr.write(`\r\x1b[K${text}`)
const { quick, main, only } = values
const { result, table } = await run({ quick, main, slotMs, rounds, only, lag, mix, replicas, progress })
progress('')
console.log(values.json ? JSON.stringify(result) : table)
