/** A real nginx from Debian's package, as a load balancer. All sizes of buffers are nginx's defaults. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { freePort } from '../../src/testing/network/free-port.ts'
import { createWorkspace } from '../../src/testing/workspace.ts'
import { until } from './database.ts'

const PROGRAM = '/usr/sbin/nginx'

export const nginxMissing = existsSync(PROGRAM)
  ? undefined
  : 'SKIPPED: missing: nginx; run: npm run setup:servers (as root, on Debian)'

/** Sends each request to the next of these ports. */
export async function startNginx(ports: readonly number[]): Promise<{ origin: string; close(): Promise<void> }> {
  const workspace = await createWorkspace()
  const { directory } = workspace
  const port = await freePort()
  writeFileSync(join(directory, 'nginx.conf'), configuration(port, ports))

  // `setpriv` has it end with the test's own process.
  const child = spawn('setpriv', ['--pdeathsig', 'KILL', PROGRAM, '-p', directory, '-c', 'nginx.conf', '-e', 'stderr'])
  const ended = once(child, 'close')
  let log = ''
  child.stderr.on('data', chunk => (log += chunk))
  const close = async () => {
    child.kill('SIGKILL')
    await ended
    await workspace.remove()
  }

  // nginx writes this file after it has opened its port.
  await until(() => child.exitCode !== null || existsSync(join(directory, 'nginx.pid')), 'nginx runs')
  if (child.exitCode === null) return { origin: `http://127.0.0.1:${port}`, close }
  await close()
  throw new Error(`nginx has ended:\n${log}`)
}

function configuration(port: number, backends: readonly number[]): string {
  const folders = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map(name => `${name}_temp_path ${name};`)
  return `
daemon off;
master_process off;
pid nginx.pid;
events {}
http {
  access_log off;
  ${folders.join(' ')}
  upstream app { ${backends.map(each => `server 127.0.0.1:${each};`).join(' ')} }
  server {
    listen 127.0.0.1:${port};
    location / { include /etc/nginx/proxy_params; proxy_pass http://app; }
  }
}
`
}
