import { createRequire } from 'node:module'
import { constants } from 'node:os'
import { withoutPassword } from '../core/support/describe-value.ts'
import { nearest } from '../core/support/options.ts'
import { checkCommand } from './check/check-command.ts'
import { type Command, EXIT } from './command.ts'
import { dashboardCommand } from './dashboard/dashboard-command.ts'
import { demoCommand } from './demo/demo-command.ts'
import { describeError, UsageError } from './errors.ts'
import { grantsCommand } from './grants/grants-command.ts'
import { proxyCommand } from './proxy/proxy-command.ts'
import { statusCommand } from './status/status-command.ts'
import type { Terminal } from './terminal.ts'
import { tokenCommand } from './token/token-command.ts'
import { usePrimaryCommand } from './use-primary/use-primary-command.ts'
import { verifyCommand } from './verify/verify-command.ts'

/** All subcommands, in the order of the help page. */
export const COMMANDS: readonly Command[] = [
  demoCommand,
  proxyCommand,
  verifyCommand,
  statusCommand,
  usePrimaryCommand,
  grantsCommand,
  dashboardCommand,
  tokenCommand,
  checkCommand,
]

const HELP = `Read-your-writes over replicated databases.

Usage: tidemark <command> [options]
       tidemark help [command]

Commands:
${COMMANDS.map(({ name, summary }) => `  ${name.padEnd(12)} ${summary}`).join('\n')}

Options:
  -h, --help     Show this help, or a command's help
  -v, --version  Show the version

Exit codes: 0 success, 1 failure, 2 invalid arguments.`

/** Runs one command line and resolves to its exit code. Never rejects. */
export async function runCommandLine([name = '', ...args]: readonly string[], terminal: Terminal): Promise<number> {
  if (name === 'help') return runCommandLine([...args.slice(0, 1), '--help'], terminal)
  if (name === '--version' || name === '-v') {
    terminal.print(createRequire(import.meta.url)('tidemark/package.json').version)
    return EXIT.OK
  }

  if (name === '--help' || name === '-h') {
    terminal.print(HELP)
    return EXIT.OK
  }

  const command = COMMANDS.find(each => each.name === name)
  if (command === undefined) {
    const near = nearest(
      name,
      COMMANDS.map(each => each.name),
    )
    const advice = near === undefined ? '' : `; did you mean '${near}'?`
    terminal.fail(name === '' ? 'tidemark: which command?' : `tidemark: there is no command '${withoutPassword(name)}'${advice}`)
    terminal.warn(HELP)
    return EXIT.USAGE
  }

  if (args.includes('--help') || args.includes('-h')) {
    terminal.print(command.help)
    return EXIT.OK
  }

  try {
    return await command.run(args, terminal)
  } catch (error) {
    if (terminal.signal.aborted) return 128 + constants.signals[terminal.signal.reason as NodeJS.Signals]
    terminal.fail(`tidemark ${name}: ${withoutPasswordsOf(args, describeError(error))}`)
    if (!(error instanceof UsageError)) return EXIT.FAILED
    terminal.warn(`Run 'tidemark ${name} --help' to see its options.`)
    return EXIT.USAGE
  }
}

/** A message may quote an argument, and a URL in the wrong place may hold a password. */
function withoutPasswordsOf(args: readonly string[], message: string): string {
  const values = args.map(arg => arg.replace(/^--[\w-]+=/, ''))
  return values.reduce((text, value) => text.replaceAll(value, () => withoutPassword(value)), message)
}
