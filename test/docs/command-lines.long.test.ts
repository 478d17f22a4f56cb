/** Every command in the documentation exists, and takes the options that the documentation gives it. */
import { execFile } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { COMMANDS } from '../../src/cli/command-line.ts'
import { CompiledCli } from '../cli/compiled-cli.ts'
import { PROJECT } from './compiled-blocks.ts'
import { HANDWRITTEN_PAGES } from './handwritten-pages.ts'

interface CommandLine {
  readonly where: string
  /** `tidemark verify`, or the script of `npm run`. */
  readonly command: string
  readonly options: readonly string[]
}

/** In code, inline or in a block: `tidemark verify --json` or `npm run sim -- --seeds 10`, to the end of the code or of the line. */
const COMMAND_LINE =
  /(?:^|[`\s])(?:npx --no )?(?:(?<!install )(tidemark (?:use-primary|[a-z]+))|npm run (sim|chaos|fuzz|bench) --)(?=[ `\n])([^`\n]*)/g

const paths = HANDWRITTEN_PAGES.filter(path => path !== 'CHANGELOG.md')

const commandLines: CommandLine[] = paths.flatMap(path =>
  [...readFileSync(join(PROJECT, path), 'utf8').matchAll(COMMAND_LINE)].flatMap(([, command, script, rest = '']) => {
    // Ignore comments after a `#`, and the options of other programs after a pipe.
    const options = [...rest.split(/\s#|\s\| (?=\w)/)[0]!.matchAll(/(?<=[\s[(|]|^)--?[a-zA-Z][\w-]*/g)].map(([option]) => option)
    return [{ where: path, command: command ?? script!, options }]
  }),
)

let cli: CompiledCli
beforeAll(async () => {
  cli = await CompiledCli.compile()
})
afterAll(() => cli?.remove())

async function helpOf(command: string): Promise<string> {
  const [program, name] = command.split(' ')
  if (name !== undefined) return (await cli.run([name, '--help'])).stdout
  const main = program === 'bench' ? join(PROJECT, 'bench', 'main.mjs') : join(PROJECT, 'proof', program!, 'main.ts')
  return (await promisify(execFile)(process.execPath, [main, '--help'])).stdout
}

test('the documentation has command lines of every program', () => {
  const commands = new Set(commandLines.map(({ command }) => command))
  expect([...commands]).toEqual(expect.arrayContaining(['tidemark verify', 'tidemark status', 'sim', 'chaos', 'fuzz', 'bench']))
})

test('docs/reference/cli.md lists all commands', () => {
  const page = readFileSync(join(PROJECT, 'docs/reference/cli.md'), 'utf8')
  const listed = [...page.split('```')[1]!.matchAll(/^tidemark (\S+)/gm)].map(([, name]) => name)
  expect(listed.sort()).toEqual(COMMANDS.map(({ name }) => name).sort())
})

test("docs/reference/cli.md has the proxy's options as its help prints them", async () => {
  const options = /^Options:.*/ms.exec(await helpOf('tidemark proxy'))![0]
  expect(readFileSync(join(PROJECT, 'docs/reference/cli.md'), 'utf8')).toContain(options)
})

test.each([...new Set(commandLines.map(({ command }) => command))])('%s takes what the documentation gives it', async command => {
  const help = await helpOf(command)
  expect(help).toMatch(/^Usage: /m)
  const known = new Set([...help.matchAll(/--?[a-zA-Z][\w-]*/g)].map(([option]) => option))
  const unknown = commandLines
    .filter(each => each.command === command)
    .flatMap(({ where, options }) => options.filter(option => !known.has(option)).map(option => `${where}: ${command} ${option}`))
  expect(unknown).toEqual([])
})
