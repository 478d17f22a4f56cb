import type { ChildProcess } from 'node:child_process'
import type { CompiledCli } from './compiled-cli.ts'

/** Starts `tidemark demo` on any free port, and waits until its page can be opened. */
export async function openDemo(
  cli: CompiledCli,
  args: readonly string[],
  env: NodeJS.ProcessEnv = {},
): Promise<{ readonly demo: ChildProcess; readonly url: string }> {
  const demo = cli.start(['demo', '--port', '0', ...args], env)
  let output = ''
  for await (const chunk of demo.stdout!.iterator({ destroyOnReturn: false })) {
    output += chunk
    const url = /^Open (http\S+)$/m.exec(output)?.[1]
    if (url !== undefined) return { demo, url }
  }
  throw new Error(`the demo did not start: ${output}`)
}
