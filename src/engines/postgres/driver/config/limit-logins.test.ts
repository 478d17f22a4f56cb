import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import pg from 'pg'
import { expect, onTestFinished, test } from 'vitest'
import { VirtualClock } from '../../../../core/time/virtual-clock.ts'
import { limitLogins } from './limit-logins.ts'

const PASSWORD_REQUEST = Buffer.from('R\0\0\0\x08\0\0\0\x03')

test('a login whose password function rejects leaves no timer', async () => {
  const server = createServer(socket => socket.on('error', () => {}).once('data', () => socket.write(PASSWORD_REQUEST)))
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void server.close())
  const { address: host, port } = server.address() as AddressInfo
  const pool = new pg.Pool({ host, port, user: 'ann', password: () => Promise.reject(new Error('no secret')) })
  const clock = new VirtualClock()
  limitLogins(pool, onLate => clock.setTimer(onLate, 5_000))
  const login = pool.connect()
  expect(clock.pendingTimers).toBe(1)
  await expect(login).rejects.toThrow('no secret')
  await expect.poll(() => clock.pendingTimers).toBe(0)
})
