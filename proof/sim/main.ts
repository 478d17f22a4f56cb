/**
 * `npm run sim`: see proof/README.md.
 *
 * What is simulated:
 *
 * - **Servers**: a primary and its standbys. A write-ahead log with pages, segments and timelines;
 *   replay, flush, asynchronous commits, row locks. Writes become visible before the replay position
 *   includes them.
 * - **Servers like MySQL's**, in one seed of five: GTID sets, gaps, replicas that keep lost rows,
 *   and GTIDs that are used twice.
 * - **Faults** of the network, servers, clocks, stores and routers, and failovers that go wrong, up to a
 *   split brain. They come in storms, with quiet times between. `proof/sim/schedule.ts` lists them.
 * - **Clients** with several devices, cookies and headers, forged tokens and parallel work. Requests and
 *   responses are lost, late or doubled.
 * - **Routers** with every preset, random ladders, write policies and balanced addresses.
 * - **Pages** of requests with sessions, whose reads must not go back in time, in every eighth seed.
 * - **`latest`**, in three seeds of ten, also by table (mostly on demand, as by default) and beside outside writers.
 * - **Commit wait**, in every fourth seed, with drifting clocks, stopped processes and
 *   rebuilt replicas.
 * - **Shared writes**, in every fourth seed: for users and objects, inside transactions, and with a store that forgets.
 * - **Quorums without a primary**, in one seed of 32, with a promotion that one router misses.
 * - **Several regions**, in every fourth seed. Users travel while links fail and primaries are replaced.
 *   Users must see their writes everywhere or be told, and all regions must end with the same rows
 *   (`proof/sim/regions/rules.ts`).
 *
 * With `--mutants`:
 *
 * - A seed catches a mutant only if the same seed breaks no rule without the mutant.
 * - A mutant with a *focus*, such as a token store, runs only on seeds that have it.
 * - The run fails if a mutant survives 1,000 seeds, or its line no longer exists.
 */
import { constants } from 'node:os'
import { EXIT } from '../../src/cli/command.ts'
import { describeError, UsageError } from '../../src/cli/errors.ts'
import { Terminal } from '../../src/cli/terminal.ts'
import { HELP, parseSimOptions } from './options.ts'
import { replaySeed } from './replay-seed.ts'
import { runAndReport } from './run-and-report.ts'
import { runMutantsAndReport } from './run-mutants-and-report.ts'

async function main(args: readonly string[], terminal: Terminal): Promise<number> {
  try {
    const options = parseSimOptions(args)
    if (options.mode === 'help') terminal.print(HELP)
    else if (options.mode === 'replay') return await replaySeed(options, terminal)
    else if (options.mode === 'mutants') return await runMutantsAndReport(options, terminal)
    else return await runAndReport(options, terminal)
    return EXIT.OK
  } catch (error) {
    if (terminal.signal.aborted) return 128 + constants.signals[terminal.signal.reason as NodeJS.Signals]
    terminal.fail(`sim: ${describeError(error)}`)
    if (!(error instanceof UsageError)) return EXIT.FAILED
    terminal.warn(HELP)
    return EXIT.USAGE
  }
}

const interrupted = new AbortController()
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.once(signal, () => interrupted.abort(signal))
const { stdout, stderr, env } = process
process.exitCode = await main(process.argv.slice(2), new Terminal({ stdout, stderr, env, signal: interrupted.signal }))
