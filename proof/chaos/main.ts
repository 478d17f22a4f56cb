/**
 * `npm run chaos`: see proof/README.md.
 *
 * An audit table records which value each write replaced, so the checker need not trust a router. What
 * must hold:
 *
 * - Every device sees its own writes, or is told that a failover lost them.
 * - Every user sees the other device's writes, once the token store has taken them.
 * - Readers with `latest` and no token see everybody's writes, except lost ones. On PostgreSQL, one
 *   process uses `latestByTable`.
 * - Readers with commit wait see the writes that waited, on keys of their own. The other writers skip the wait.
 * - The operator is told the span of time of a failover's lost writes.
 * - Every request gets an answer or an error within 15 seconds.
 *
 * With `--proxy`, the clients have no token, so lost writes are counted but not told.
 *
 * With `--regions`, at least 99 % of the reads of users who do not travel must stay in their region.
 * All regions must have the same rows 10 seconds after the last fault.
 */
import { mkdir, mkdtemp } from 'node:fs/promises'
import { join } from 'node:path'
import { oneOf, parse, refusePositionals, wholeNumber } from '../../src/cli/command.ts'
import { applyOption, engineOption } from '../../src/cli/engine-option.ts'
import { describeError, UsageError } from '../../src/cli/errors.ts'
import { duration } from '../../src/cli/format.ts'
import { Terminal } from '../../src/cli/terminal.ts'
import { writeHistory } from '../../src/testing/index.ts'
import { FLAWS } from './application.ts'
import { DEADLINE_MS } from './protocol.ts'
import { runRegionsCommand } from './regions/command.ts'
import { REGION_FAULTS } from './regions/faults.ts'
import { describe, describeViolations } from './report.ts'
import { type ChaosOptions, type ChaosRun, RoundError, runChaos } from './run-chaos.ts'
import { FAULT_KINDS } from './schedule.ts'
import type { Trace } from './trace.ts'
import { evaluate, holds, missing } from './verdict.ts'

const HELP = `Runs an HTTP application with Tidemark on a real cluster, under load and faults. Checks the recorded history at the end.

Usage: npm run chaos -- [options]

Options:
  --minutes <n>    Inject faults for this time (default 5; fractions are allowed)
  --rounds <n>     Instead of --minutes: the number of rounds of faults
  --seed <n>       Determines the faults, their times and targets (default 1)
  --faults <list>  Only these kinds, separated by commas: ${FAULT_KINDS.slice(0, 6).join(', ')},
                   ${FAULT_KINDS.slice(6, 12).join(', ')},
                   ${FAULT_KINDS.slice(12).join(', ')}
  --engine <name>  postgres (default), mysql or mariadb
  --apply <how>    With mysql and mariadb: replicas apply the log serial (default) or parallel
  --proxy          The applications use plain pg clients, write through one proxy and read through another
  --authority      The applications follow an address that leads to the primary, instead of choosing by themselves
  --regions        Three regions that take writes, and users who travel between them. With --minutes, --seed and --faults:
                   ${REGION_FAULTS.slice(0, 6).join(', ')},
                   ${REGION_FAULTS.slice(6).join(', ')}
  --flaw <name>    Put a bug into the application, to see the run fail: ${FLAWS.join(', ')}
  --json           Print the result as one JSON object
  -h, --help       Show this

Exit codes: 0 no violations, 1 violations, 2 nothing is proved, since some kinds of faults never happened or replicas served nothing; or the command line is wrong.`

const EXIT = { OK: 0, FAILED: 1, NOT_PROVEN: 2 }

interface Settings extends ChaosOptions {
  readonly json: boolean
}

/** Parses the arguments, and runs what they ask for. Throws {@link UsageError}. */
function start(args: readonly string[], terminal: Terminal): Promise<number> {
  const { values, positionals } = parse(args, {
    minutes: { type: 'string', default: '5' },
    rounds: { type: 'string' },
    seed: { type: 'string' },
    faults: { type: 'string' },
    flaw: { type: 'string' },
    engine: { type: 'string' },
    apply: { type: 'string' },
    proxy: { type: 'boolean' },
    authority: { type: 'boolean' },
    regions: { type: 'boolean', default: false },
    json: { type: 'boolean', default: false },
  })
  refusePositionals(positionals)
  const minutes = /^\d{1,4}(\.\d{1,4})?$/.test(values.minutes) ? Number(values.minutes) : Number.NaN
  if (!(minutes > 0)) throw new UsageError(`--minutes must be a number above 0, not '${values.minutes}'`)
  const ms = minutes * 60_000
  const { json, rounds, flaw, proxy, authority } = values
  const seed = wholeNumber('--seed', values.seed, 1, 0, 2 ** 31)
  if (values.regions) {
    for (const [option, value] of Object.entries({
      rounds,
      flaw,
      proxy,
      authority,
      engine: values.engine,
      apply: values.apply,
    })) {
      if (value !== undefined) throw new UsageError(`--${option} cannot be used with --regions`)
    }
    return runRegionsCommand({ durationMs: ms, seed, faults: faultsOf(values.faults, REGION_FAULTS), json }, terminal)
  }
  const engine = engineOption(values.engine)
  if (proxy && engine.name !== 'postgres') throw new UsageError('--proxy needs PostgreSQL; leave out --engine')
  if (proxy && flaw !== undefined && flaw !== 'unfenced') throw new UsageError('with --proxy, the only flaw is unfenced')
  const settings = {
    proxy: proxy === true,
    authority: authority === true,
    engine,
    apply: applyOption(values.apply, engine),
    length: rounds === undefined ? { ms } : { rounds: wholeNumber('--rounds', rounds, 1, 1, 1_000_000) },
    seed,
    faults: faultsOf(values.faults, FAULT_KINDS),
    flaw: flaw === undefined ? undefined : oneOf('--flaw', flaw, FLAWS),
    json,
  }
  return run(settings, terminal)
}

function faultsOf<T extends string>(list: string | undefined, known: readonly T[]): readonly T[] {
  return list === undefined ? known : list.split(',').map(kind => oneOf('--faults', kind, known))
}

async function run(settings: Settings, terminal: Terminal): Promise<number> {
  const fail = async (trace: Trace) => {
    for (const path of await keep(trace, nameOf(settings))) terminal.fail(`the history is in ${path}`)
    return EXIT.FAILED
  }
  let chaos: ChaosRun
  try {
    chaos = await runChaos({
      ...settings,
      signal: terminal.signal,
      onProgress: ({ elapsedMs, operations, doing }) =>
        terminal.progress(`${duration(elapsedMs)}, ${operations} requests: ${doing}`),
    })
  } catch (error) {
    if (!(error instanceof RoundError)) throw error
    for (const line of `chaos: ${error.message}`.split('\n')) terminal.fail(line)
    return fail(error.trace)
  }
  terminal.progress('checking the history')
  const evaluation = await evaluate(chaos)
  const { verdict } = evaluation
  terminal.print(...(settings.json ? [JSON.stringify(verdict)] : describe(evaluation, DEADLINE_MS, terminal.paint)))
  if (!holds(verdict)) {
    if (settings.json) terminal.warn(describeViolations(evaluation).join('\n'))
    return fail(chaos.trace)
  }
  if (verdict.replicaReads === 0) {
    terminal.warn('nothing is proved, since no replica served a read with a guarantee')
    return EXIT.NOT_PROVEN
  }
  const absent = missing(verdict)
  if (absent.length === 0) return EXIT.OK
  terminal.warn(`nothing is proved about these faults, since they never happened: ${absent.join(', ')}. Run it for longer`)
  return EXIT.NOT_PROVEN
}

function nameOf({ engine, proxy, seed }: Settings): string {
  return ['chaos', ...(engine.name === 'postgres' ? [] : [engine.name]), ...(proxy ? ['proxy'] : []), seed].join('-')
}

/**
 * Writes the histories for `checkHistory` to files: one with devices as sessions, one with users as sessions. Returns their
 * paths. Each run gets a directory of its own: the same seed may not fail in the same way again.
 */
async function keep(trace: Trace, name: string): Promise<string[]> {
  await mkdir('.tmp', { recursive: true })
  const directory = await mkdtemp(join('.tmp', `${name}-`))
  const [devices, users] = [join(directory, 'devices.jsonl'), join(directory, 'users.jsonl')]
  await writeHistory(devices, trace.byDevice())
  await writeHistory(users, trace.byUser())
  return [devices, users]
}

async function main(args: readonly string[], terminal: Terminal): Promise<number> {
  if (args.includes('--help') || args.includes('-h')) {
    terminal.print(HELP)
    return EXIT.OK
  }
  try {
    return await start(args, terminal)
  } catch (error) {
    terminal.fail(`chaos: ${describeError(error)}`)
    return error instanceof UsageError ? EXIT.NOT_PROVEN : EXIT.FAILED
  }
}

const interrupted = new AbortController()
for (const signal of ['SIGINT', 'SIGTERM'] as const)
  process.once(signal, () => interrupted.abort(new Error(`ended by ${signal}`)))

const { stdout, stderr, env } = process
process.exitCode = await main(process.argv.slice(2), new Terminal({ stdout, stderr, env, signal: interrupted.signal }))
