import { constants } from 'node:os'
import * as fc from 'fast-check'
import { EXIT } from '../../src/cli/command.ts'
import { COMMANDS, runCommandLine } from '../../src/cli/command-line.ts'
import { Terminal } from '../../src/cli/terminal.ts'
import { hostileText } from './hostile-text.ts'
import { mayBeAddress, type OwnAddress, openOwnAddress } from './own-address.ts'
import { Tally, type Target } from './target.ts'

/** All options that the help pages name. */
const OPTIONS = [...new Set(COMMANDS.flatMap(({ help }) => help.match(/--[a-z-]+/g) ?? []))]
const NUMBERS = ['0', '1', '-1', '1e9', 'NaN', '', '99999999999999999999', '0x10']

function commandLines({ host, port, emptyFile }: OwnAddress): fc.Arbitrary<string[]> {
  const places = [`postgres://${host}:${port}/a`, 'postgres://', emptyFile, `http://${host}:${port}`]
  // A shell cannot pass a NUL character.
  const random = hostileText.filter(each => each.length < 2_000).map(each => each.replaceAll('\0', ''))
  // A single '-' means standard input, which would never end here.
  const harmless = random.map(each => (each === '-' || mayBeAddress(each) ? '--' : each))
  const text = fc.oneof(fc.constantFrom(...NUMBERS, 'fastest', ...places, 'AAAAAAAA'), harmless)

  const option = fc.constantFrom(...OPTIONS, '--help', '-h', '--', '--no-json', '---', '-xyz', '--__proto__', '--constructor')
  const argument = fc.oneof(
    { weight: 3, arbitrary: option },
    text,
    fc.tuple(option, text).map(([name, value]) => `${name}=${value}`),
  )
  const name = fc.oneof(
    { weight: 6, arbitrary: fc.constantFrom(...COMMANDS.map(each => each.name)) },
    fc.constantFrom('--version', '--help', '-h', '__proto__', 'constructor'),
    text,
  )
  return fc
    .tuple(fc.option(name, { freq: 20, nil: undefined }), fc.array(argument, { maxLength: 5 }))
    .map(([first, rest]) => (first === undefined ? rest : [first, ...rest]))
}

/** Texts of internal errors. A user must never see one. */
const UNMEANT =
  /\n\s+at .*[:(]\d+|\b(TypeError|RangeError|ReferenceError|SyntaxError)\b|is not a function|Cannot read propert|\[object |ERR_[A-Z_]+/

export interface CommandLineTargetOptions {
  readonly run?: typeof runCommandLine
}

/**
 * Runs the command line with any arguments. It must end with one of its exit codes and a readable message. Valid commands are
 * aborted before they do anything.
 */
export async function openCommandLineTarget({ run = runCommandLine }: CommandLineTargetOptions = {}): Promise<Target<string[]>> {
  const own = await openOwnAddress()
  const seen = new Tally()
  return {
    name: 'command-line',
    seen,
    deadlineMs: 20_000,
    cases: commandLines(own),
    async check(args) {
      const written = { stdout: '', stderr: '' }
      const collect = (stream: keyof typeof written) => ({
        write: (text: string) => {
          written[stream] += text
        },
      })
      const interruption = new AbortController()
      const terminal = new Terminal({
        stdout: collect('stdout'),
        stderr: collect('stderr'),
        env: {},
        signal: interruption.signal,
      })
      const ending = own.asDefault(() => run(args, terminal))
      // Commands check their arguments synchronously. So the abort comes after that check.
      setImmediate(() => interruption.abort('SIGINT'))
      const code = await ending
      seen.count(`exit ${code}`)
      const output = written.stdout + written.stderr
      const known = [EXIT.OK, EXIT.FAILED, EXIT.USAGE, 128 + constants.signals.SIGINT]
      if (!known.includes(code)) return { kind: 'crash', message: `exit code ${code}` }
      if (!saidByCaller(args) && UNMEANT.test(output))
        return { kind: 'crash', message: `it shows an internal error: ${output.slice(0, 1_000)}` }
      if (code === EXIT.USAGE && written.stdout !== '' && !isInconclusiveReport(args, written.stdout))
        return { kind: 'crash', message: 'a usage error must not print to stdout' }
      if (code !== EXIT.OK && code <= EXIT.USAGE && output === '')
        return { kind: 'crash', message: `exit code ${code} without any message` }
      return undefined
    },
    close: own.close,
  }
}

/** Whether the arguments themselves contain such a text. Messages quote arguments. */
function saidByCaller(args: readonly string[]): boolean {
  return UNMEANT.test(args.join('\n'))
}

/** `check --json` has the exit code of a usage error for an empty history, and says so in its report. */
function isInconclusiveReport(args: readonly string[], stdout: string): boolean {
  return args[0] === 'check' && args.includes('--json') && JSON.parse(stdout).inconclusive === true
}
