/**
 * `npm run fuzz`. Each target, its input, and what must hold:
 *
 * - `tokens`, `http`: damaged, foreign and huge tokens, cookies and headers. The session is the same as without them.
 * - `node`: the same on a socket, with illegal bytes. The server answers, never with 500.
 * - `sql`: statements from a grammar, on real servers. A statement that is taken for a read changes nothing.
 * - `histories`: damaged history files. A report, or a `HistoryError`.
 * - `configuration`: options of any type and size. It works, or throws `ConfigurationError`. Nothing stays open.
 * - `command-line`: any arguments. An exit code and a reason, without a stack trace.
 * - `wire`: damaged messages of PostgreSQL's protocol, in any chunks. Each is read or refused.
 * - `proxy`: damaged logins, garbage, and messages in any order, at a real proxy. No stranger gets in. Other clients
 *   go on. The answers are the primary's.
 * - `differential`: whole sessions through the proxy, with row-level security. Between statements: migrations,
 *   reloads, roles' settings, login triggers, cancel requests, restarts and lag. Rows, error codes, transaction status
 *   and stored data equal a direct connection's.
 *
 * `differential-commit-wait` plays the same sessions with commit wait and two replicas.
 * `differential-library` compares checked-out clients of the library, with `deferBegin` and carried settings, under lag.
 * Some clients queue their statements, also while the pool is full, and some cancel a statement that waits or runs.
 * `differential-environments` does that with PgBouncer, tracers and PostgreSQL 19 (`proof/environments`).
 * `differential` also makes the statements fail that the proxy adds. It counts the reads that the
 * replica has served, and each use of a stated limit. `proof/fuzz/differential/limits.ts` names those
 * limits.
 *
 * The run fails if forged input was `accepted`, or if there are `crashes` or `waits`. A failing case is reduced, and
 * printed with the command that repeats it.
 */
import { randomInt } from 'node:crypto'
import { parse, refusePositionals, wholeNumber } from '../../src/cli/command.ts'
import { describeError, UsageError } from '../../src/cli/errors.ts'
import { Terminal } from '../../src/cli/terminal.ts'
import { describeReport } from './describe-report.ts'
import { type FuzzReport, fuzz, replayCommand } from './fuzz.ts'
import { TARGETS } from './targets.ts'

const HELP = `Sends bad input to every part of Tidemark that takes input from outside.

Usage: npm run fuzz -- [options]

Options:
      --seconds N    The length of the run (default: 60)
      --seed N       Determines all cases (default: a random seed, which is printed)
      --target NAME  Run only this target: ${TARGETS.map(({ name }) => name).join(', ')}
      --path PATH    Repeat a single case. Copy --target, --seed and --path from the output of the failure
      --json         Print one JSON object
  -h, --help         Show this

Exit codes: 0 no failures, 1 failures, 2 the command line is wrong.`

const OPTIONS = {
  seconds: { type: 'string' },
  seed: { type: 'string' },
  target: { type: 'string' },
  path: { type: 'string' },
  json: { type: 'boolean' },
  help: { type: 'boolean', short: 'h' },
} as const

const MAX_SEED = 2 ** 31 - 1

async function main(args: readonly string[], terminal: Terminal): Promise<number> {
  const { values, positionals } = parse(args, OPTIONS)
  if (values.help) {
    terminal.print(HELP)
    return 0
  }
  refusePositionals(positionals)
  const seconds = wholeNumber('--seconds', values.seconds, 60, 1, 86_400)
  const sources = TARGETS.filter(({ name }) => values.target === undefined || name === values.target)
  if (sources.length === 0) throw new UsageError(`--target must be one of ${TARGETS.map(({ name }) => name).join(', ')}`)
  if (
    values.path !== undefined &&
    (values.target === undefined || values.seed === undefined || !/^\d+(:\d+)*$/.test(values.path))
  ) {
    throw new UsageError('--path needs --target and --seed. Copy all three from the output of the failure')
  }
  const report = await fuzz({
    sources,
    seconds,
    seed: wholeNumber('--seed', values.seed, randomInt(MAX_SEED), 0, MAX_SEED),
    path: values.path,
    signal: terminal.signal,
    onProgress: message => terminal.progress(message),
  })
  terminal.print(...(values.json ? [JSON.stringify(withCommands(report), null, 2)] : describeReport(report, terminal.paint)))
  return report.accepted + report.crashes + report.waits === 0 ? 0 : 1
}

function withCommands(report: FuzzReport) {
  return { ...report, failures: report.failures.map(failure => ({ ...failure, replay: replayCommand(failure) })) }
}

const interruption = new AbortController()
process.once('SIGINT', () => interruption.abort('SIGINT'))
const { stdout, stderr, env } = process
const terminal = new Terminal({ stdout, stderr, env, signal: interruption.signal })
try {
  process.exitCode = await main(process.argv.slice(2), terminal)
} catch (error) {
  terminal.fail(error instanceof UsageError ? `fuzz: ${describeError(error)}` : `fuzz: ${(error as Error).stack}`)
  process.exitCode = error instanceof UsageError ? 2 : 1
}
