// `node proxy.mjs DRIVER PRIMARY REPLICA COMMAND…`: the installed command serves a read from the replica, and has metrics.
// `DRIVER` is the path of a `pg` for the client. The installation itself has none.
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createRequire } from 'node:module'
import { setTimeout as pause } from 'node:timers/promises'

const [driver, primary, replica, program, ...args] = process.argv.slice(2)
const pg = createRequire(import.meta.url)(driver)
const env = { ...process.env, TIDEMARK_PROXY_URLS: `${primary} ${replica}`, NODE_PATH: '' }
const proxy = spawn(program, [...args, '--listen', '127.0.0.1:0', '--http', '0'], { env, stdio: ['ignore', 'pipe', 'inherit'] })
const ended = once(proxy, 'exit')
try {
  const [output] = await Promise.race([once(proxy.stdout, 'data'), ended])
  const [, port, page] = /Listening on [\d.]+:(\d+).*(http:\S+)/s.exec(output) ?? assert.fail(`it has ended with ${output}`)
  const client = new pg.Client(Object.assign(new URL(primary), { port }).href)
  await client.connect()
  const servedBy = async () => (await client.query('select inet_server_port() as port, count(*) from photos')).rows[0].port
  for (const deadline = Date.now() + 30_000; (await servedBy()) !== Number(new URL(replica).port); await pause(100)) {
    assert.ok(Date.now() < deadline, 'the replica serves no read')
  }
  assert.match(await (await fetch(`${page}metrics`)).text(), /^tidemark_proxy_clients 1$/m)
  await client.end()
} finally {
  proxy.kill('SIGTERM')
}
assert.deepEqual(await ended, [0, null])
