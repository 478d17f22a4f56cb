// A Redis server of the benchmark's own, which keeps its data in memory only.
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { createClient } from 'redis'
import { freePort } from '../../dist/testing/network/free-port.js'

const CONNECT_ATTEMPTS = 100
const RETRY_MS = 100

export const hasRedis = () => spawnSync('redis-server', ['--version']).status === 0

export async function startRedis() {
  const [host, port] = ['127.0.0.1', await freePort()]
  const child = spawn('redis-server', ['--bind', host, '--port', `${port}`, '--save', ''], { stdio: 'ignore' })
  const ended = once(child, 'exit')
  process.once('exit', () => child.kill())
  const reconnectStrategy = attempt => attempt < CONNECT_ATTEMPTS && RETRY_MS
  const client = createClient({ socket: { host, port, reconnectStrategy } }).on('error', () => {})
  await client.connect()
  return {
    client,
    stop() {
      client.destroy()
      child.kill()
      return ended
    },
  }
}
