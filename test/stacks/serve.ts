import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { onTestFinished } from 'vitest'
import { freePort } from '../../src/testing/network/free-port.ts'
import { Browser } from '../examples/browser.ts'
import type { InstalledExample } from '../examples/install-example.ts'

export interface Served {
  newBrowser(): Browser
  /** What the process has printed so far. */
  log(): string
}

/** Runs a Node program that listens at `HOST` and `PORT`, until the test ends. Does not wait until it listens. */
export async function serve(project: InstalledExample, args: readonly string[], env: NodeJS.ProcessEnv): Promise<Served> {
  const port = await freePort()
  const server = spawn(process.execPath, args, {
    cwd: project.directory,
    env: { ...project.env, ...env, HOST: '127.0.0.1', PORT: String(port) },
    stdio: ['ignore', 'ignore', 'pipe'],
  })
  let log = ''
  server.stderr.on('data', text => {
    log += text
  })
  onTestFinished(async ({ task }) => {
    if (task.result?.state === 'fail') console.error(log)
    if (server.kill('SIGKILL')) await once(server, 'exit')
  })

  return { newBrowser: () => new Browser(`http://127.0.0.1:${port}`), log: () => log }
}
