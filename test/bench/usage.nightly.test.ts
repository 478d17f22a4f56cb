/** Tests the command line of the benchmarks. No benchmark runs. */
import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { expect, test } from 'vitest'

const MAIN = join(import.meta.dirname, '..', '..', 'bench', 'main.mjs')

function run(...args: string[]): Promise<{ readonly code: number; readonly stdout: string; readonly stderr: string }> {
  return new Promise(resolve => {
    const child = execFile(process.execPath, [MAIN, ...args], { timeout: 20_000 }, (_, stdout, stderr) => {
      resolve({ code: child.exitCode ?? -1, stdout, stderr })
    })
  })
}

test.concurrent.each([[['--help']], [['relief', '-h']]])('%j explains itself on stdout', async args => {
  const { code, stdout, stderr } = await run(...args)
  expect([code, stderr]).toEqual([0, ''])
  expect(stdout).toMatch(/Usage: npm run bench -- <benchmark>[\s\S]*relief[\s\S]*--quick/)
})

test.concurrent.each([
  [[], /expected one of relief, primary/],
  [['fly'], /expected one of .*, not 'fly'/],
  [['toString'], /expected one of .*, not 'toString'/],
  [['relief', 'twice'], /not 'relief twice'/],
  [['relief', '--rounds', '0'], /--rounds is a whole number from 1 to 100, not '0'/],
  [['latest', '--only', 'read'], /--only is for unleash, .* fleet and clients/],
  [['outage', '--rate', '1'], /--rate is a whole number from 50 to 10000, not '1'/],
  [['latest', '--engine', 'mysql'], /--engine is for overhead\n/],
  [['overhead', '--engine', 'oracle'], /--engine is one of postgres, mysql, not 'oracle'/],
  [['overhead', '--functions'], /--functions is for counts\n/],
  [['relief', '--fast'], /^bench: Unknown option '--fast'\n/],
])('%j is a usage error: exit code 2, a reason on stderr, nothing on stdout', async (args, expected) => {
  const { code, stdout, stderr } = await run(...args)
  expect([code, stdout]).toEqual([2, ''])
  expect(stderr).toMatch(expected)
})
