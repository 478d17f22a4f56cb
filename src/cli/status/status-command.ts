import { setTimeout as sleep } from 'node:timers/promises'
import { type Command, EXIT, parse } from '../command.ts'
import { UsageError } from '../errors.ts'
import type { Terminal } from '../terminal.ts'
import { describeReport } from './describe-report.ts'
import { Observer } from './observer.ts'

const DEFAULT_INTERVAL_S = 2

const HELP = `Shows each server's role and replication lag, and any problems that put the guarantee at risk.

Usage: tidemark status URL… [options]

Connects to each server as the user in its URL: postgres://…, mysql://… or mariadb://…
PostgreSQL servers may belong to several writable regions.
Each finding says what is wrong, why it matters, and how to fix it.
Other users of this machine can see a password in a URL. Use PGPASSWORD, a .pgpass file or MYSQL_PWD instead.

Options:
      --authority URL    The authority that names the primary: an address that leads to the primary (postgres://…),
                         or Patroni's REST API (http://…; repeat the option for each member).
                         Default: Tidemark detects the primary
      --watch [SECONDS]  Print a new report every SECONDS until Ctrl-C (default: ${DEFAULT_INTERVAL_S})
      --json             Print one JSON object; with --watch, one per line
  -h, --help             Show this help

Exit codes: 0 Tidemark can provide the guarantee, 1 the cluster or one of its regions has no usable server or no primary.`

const OPTIONS = { authority: { type: 'string', multiple: true }, watch: { type: 'string' }, json: { type: 'boolean' } } as const

export const statusCommand: Command = {
  name: 'status',
  summary: 'Show the roles, replication lag and problems of a cluster',
  help: HELP,
  async run(args, terminal) {
    const { values, positionals: urls } = parse(withInterval(args), OPTIONS)
    if (urls.length === 0) throw new UsageError('Expected the URLs of the servers, such as postgres://user@host:5432/database')
    const intervalS = values.watch === undefined ? undefined : Number(values.watch)
    if (intervalS !== undefined && !(intervalS >= 0.1 && intervalS <= 86_400)) {
      throw new UsageError(`--watch takes a number of seconds from 0.1 to 86400, not '${values.watch}'`)
    }
    const observer = new Observer(urls, terminal.signal, values.authority)
    try {
      return await show(observer, { intervalS, json: values.json === true }, terminal)
    } finally {
      await observer.close()
    }
  },
}

interface ShowOptions {
  /** `undefined`: print one report. */
  readonly intervalS: number | undefined
  readonly json: boolean
}

async function show(observer: Observer, { intervalS, json }: ShowOptions, terminal: Terminal): Promise<number> {
  for (;;) {
    const report = await observer.report()
    const exitCode = report.ok ? EXIT.OK : EXIT.FAILED
    if (json) terminal.print(JSON.stringify(report, null, intervalS === undefined ? 2 : 0))
    else {
      const lines = describeReport(report, terminal.paint)
      if (intervalS === undefined) terminal.print(...lines)
      else
        terminal.reprint(
          terminal.paint('dim', `${new Date().toISOString()}, every ${intervalS} s. Press Ctrl-C to stop`),
          ...lines,
        )
    }
    if (intervalS === undefined) return exitCode
    await sleep(intervalS * 1_000, undefined, { signal: terminal.signal }).catch(() => {})
    if (terminal.signal.aborted) return exitCode
  }
}

/** Adds the default value to a `--watch` without a value, because `parseArgs` requires one. */
function withInterval(args: readonly string[]): string[] {
  const isNumber = (arg = '') => /^[\d.]+$/.test(arg)
  return args.flatMap((arg, index) => {
    if (arg === '--watch') return [`--watch=${isNumber(args[index + 1]) ? args[index + 1] : DEFAULT_INTERVAL_S}`]
    return isNumber(arg) && args[index - 1] === '--watch' ? [] : [arg]
  })
}
