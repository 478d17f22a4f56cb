/** No name that was released may go. CONTRIBUTING.md says how the lists grow. */
import { execFile } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { COMMANDS, runCommandLine } from '../../src/cli/command-line.js'
import { presetOption } from '../../src/cli/demo/presets.js'
import { Terminal } from '../../src/cli/terminal.js'

const PROJECT = join(import.meta.dirname, '..', '..')

/** Names that never existed, one for each kind of step. They show that the check can fail. */
const CONTROLS = [
  'tidemark/nowhere:replica',
  'tidemark:noExport',
  'tidemark:Outcome.noMember',
  'tidemark:replica(0).noOption',
  'tidemark:replica().noResult',
  "tidemark:PresetName='no-preset'",
]

test('every released export, member, option and value is still there', { timeout: 120_000 }, async () => {
  const directory = mkdtempSync(join(tmpdir(), 'tidemark-names-'))
  onTestFinished(() => rmSync(directory, { recursive: true }))
  const released = readFileSync(join(import.meta.dirname, 'public-names.txt'), 'utf8')
  const list = join(directory, 'names.txt')
  writeFileSync(list, released + CONTROLS.join('\n'))
  const output = await new Promise<string>(resolve => {
    execFile(process.execPath, ['scripts/public-names.mjs', list], { cwd: PROJECT }, (_, stdout, stderr) =>
      resolve(stdout + stderr),
    )
  })
  expect(output.trim().split('\n')).toEqual([...CONTROLS, expect.stringMatching(/^6 of \d{4,} released names are gone$/)])
})

/** Each command with each flag of its help, as `proxy --listen`. */
const offered = COMMANDS.flatMap(({ name, help }) =>
  [...help.matchAll(/^ {2,6}(?:-\w, )?(--(?!help)[\w-]+)/gm)].map(([, flag]) => `${name} ${flag}`),
)
const FLAGS_FILE = join(import.meta.dirname, 'flags.txt')
const allFlags = [...new Set([...readFileSync(FLAGS_FILE, 'utf8').split(/\r?\n/), ...offered])].filter(Boolean).sort()

// The list only grows: a flag that has left its command stays in it, and fails below.
test('flags.txt has every flag; run this test with --update to add new ones', async () => {
  expect(new Set(offered.map(line => line.split(' ')[0])).size).toBe(COMMANDS.length)
  await expect(`${allFlags.join('\n')}\n`).toMatchFileSnapshot(FLAGS_FILE)
})

test.each([...new Set(allFlags.map(line => line.split(' ')[0]!))])('tidemark %s still takes its flags', async command => {
  const flags = allFlags.filter(line => line.startsWith(`${command} `)).map(line => line.split(' --')[1])
  for (const flag of flags) {
    // The first flag that a command does not know ends it, before it does anything.
    const message = await errorOf([command, `--${flag}=1`, '--never-released'])
    expect(message).toMatch(new RegExp(`Unknown option '--never-released'|'--${flag}' does not take an argument`))
  }
  expect(await errorOf([command, '--no-flag=1', '--never-released'])).toContain("Unknown option '--no-flag'")
})

test('tidemark demo still takes --preset two-level', () => {
  expect(presetOption('two-level')).toBe('two-level')
})

async function errorOf(args: readonly string[]): Promise<string> {
  const written: string[] = []
  const stream = { write: (text: string) => written.push(text) }
  await runCommandLine(args, new Terminal({ stdout: stream, stderr: stream, env: {}, signal: new AbortController().signal }))
  return written.join('')
}
