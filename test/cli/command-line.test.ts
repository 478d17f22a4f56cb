/** A command on real servers, from its arguments to its exit code. The long tests in this folder run the compiled program. */
import { expect, test } from 'vitest'
import { runCommandLine } from '../../src/cli/command-line.ts'
import type { StatusReport } from '../../src/cli/status/observer.ts'
import { Terminal } from '../../src/cli/terminal.ts'
import { startCluster } from '../../src/testing/index.ts'

async function status(...urls: readonly string[]) {
  const output: string[] = []
  const stream = { write: (text: string) => output.push(text) }
  const terminal = new Terminal({ stdout: stream, stderr: stream, env: {}, signal: new AbortController().signal })

  const code = await runCommandLine(['status', '--json', ...urls], terminal)
  const { ok, nodes }: StatusReport = JSON.parse(output.join(''))
  return { code, ok, roles: nodes.map(({ role }) => role) }
}

test('tidemark status reports the role of each server, and fails without a primary', async () => {
  await using cluster = await startCluster({ replicas: 1 })
  await cluster.caughtUp()

  expect(await status(...cluster.urls)).toEqual({ code: 0, ok: true, roles: ['primary', 'replica'] })
  expect(await status(cluster.url('replica-1'))).toEqual({ code: 1, ok: false, roles: ['replica'] })
})
