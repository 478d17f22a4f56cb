// `tidemark proxy` as users start it: the package's command, in a process of its own.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { createInterface } from 'node:readline'

const COMMAND = join(import.meta.dirname, '..', '..', 'dist', 'bundle', 'cli.js')

export function startProxyProcess(urls, options = [], env = {}, command = COMMAND) {
  const args = [command, 'proxy', '--listen', '0', '--drain-timeout', '0', ...options]
  return start(args, urls[0], { ...env, TIDEMARK_PROXY_URLS: urls.join(' ') })
}

export const startRelay = url => start([join(import.meta.dirname, 'relay.mjs'), url], url)

/** The program's first line ends with its port. */
async function start(args, serverUrl, env = {}) {
  const child = spawn(process.execPath, args, { env: { ...process.env, ...env }, stdio: ['ignore', 'pipe', 'inherit'] })
  const kill = () => child.kill('SIGKILL')
  process.on('exit', kill)
  const ended = once(child, 'exit').then(() => process.off('exit', kill))
  const [line] = await Promise.race([once(createInterface(child.stdout), 'line'), ended.then(() => [])])
  if (line === undefined) throw new Error('the proxy has not started')
  const url = new URL(serverUrl)
  url.port = line.split(':').at(-1)
  return {
    url: url.href,
    pid: child.pid,
    async stop() {
      child.kill()
      await ended
    },
  }
}
