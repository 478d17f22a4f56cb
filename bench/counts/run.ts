/** Counts Tidemark's functions, calls and allocated bytes per operation. Unlike times, counts are the same on a busy machine. */
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { startCluster } from 'tidemark/testing'
import { machine, postgresOf } from '../machine.mjs'
import { isChosen, round } from '../measure.mjs'
import { SCHEMA } from '../operations.mjs'
import { type Build, CHECKOUT, unpackBaseline } from '../overhead/baseline.ts'
import { type Arguments, type Counts, type CountsByRow, ROW_NAMES } from './protocol.ts'
import { countsTable, type Row, totalCalls } from './tables.ts'

interface Options {
  readonly only?: readonly string[] | undefined
  /** Tarballs of other builds. */
  readonly baselines?: readonly string[] | undefined
  readonly listsFunctions?: boolean | undefined
}

const TABLES = `${SCHEMA};
  CREATE TABLE logins (id text PRIMARY KEY, login json, expires timestamptz);
  CREATE TABLE ticks (id serial PRIMARY KEY)`

/** Compiled code allocates differently, and V8 compiles at unpredictable moments. */
const INTERPRETER_ONLY = ['--no-opt', '--no-maglev', '--no-sparkplug', '--no-flush-bytecode', '--min-semi-space-size=16']
/** An operation that waits for one of Tidemark's timers would never end, because their time stands still. */
const TIMEOUT_MS = 180_000
/** A function counts if it is called at least once in five operations. */
const MIN_CALLS = 0.2

export async function run({ only, baselines = [], listsFunctions }: Options): Promise<{ result: object; table: string }> {
  const names = ROW_NAMES.filter(name => isChosen(name, only))
  if (names.length === 0) throw new Error(`--only matches no row. The rows are ${ROW_NAMES.join(', ')}`)
  const builds = [CHECKOUT, ...baselines.map(unpackBaseline)]

  await using cluster = await startCluster({ replicas: 1, settings: { autovacuum: 'off' } })
  await cluster.query('primary', TABLES)
  await cluster.caughtUp()

  const args = { primary: cluster.url('primary'), replica: cluster.url('replica-1'), rows: names }
  const plain = await countIn(CHECKOUT, { ...args, isPlain: true })
  const counted = new Map<Build, CountsByRow>()
  for (const build of builds) counted.set(build, await countIn(build, { ...args, isPlain: false }))

  const rows: Row[] = names.flatMap(name =>
    [...counted].map(([{ version }, counts]) => ({
      name: version === undefined ? name : `${name} (${version})`,
      ...summarize(counts[name]!, plain[name]!),
      ...(listsFunctions && { byFunction: counts[name]!.functions }),
    })),
  )
  return { result: { machine: machine(await postgresOf(cluster)), rows }, table: countsTable(rows) }
}

async function countIn(build: Build, args: Arguments): Promise<CountsByRow> {
  const program = new URL('../../counts/program/main.ts', build.programs)
  const child = fork(program, [JSON.stringify(args)], { execArgv: INTERPRETER_ONLY, timeout: TIMEOUT_MS })
  let counts: CountsByRow | undefined
  child.once('message', (message: CountsByRow) => {
    counts = message
    // After `disconnect()`, Node would keep the timer of `timeout` running.
    child.kill()
  })

  await once(child, 'exit')
  if (counts !== undefined) return counts
  throw new Error(child.killed ? "the count has timed out. An operation may wait for Tidemark's clock" : 'the count has failed')
}

function summarize({ functions, bytes }: Counts, plain: Counts): Omit<Row, 'name'> {
  return {
    functions: functions.filter(({ calls }) => calls >= MIN_CALLS).length,
    calls: round(totalCalls(functions), 1),
    addedBytes: Math.round(bytes - plain.bytes),
    plainBytes: Math.round(plain.bytes),
  }
}
