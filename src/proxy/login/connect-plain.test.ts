import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { expect, onTestFinished, test } from 'vitest'
import { connectPlain } from './connect-plain.ts'

async function echoing() {
  const server = createServer(socket => socket.on('error', () => {}).pipe(socket)).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const socket = connectPlain({ host: '127.0.0.1', port: (server.address() as AddressInfo).port })
  onTestFinished(() => {
    socket.destroy()
    server.close()
  })
  await once(socket, 'connect')
  return socket
}

test("a chunk is not overwritten by another socket's", async () => {
  const chunks: Buffer[] = []
  for (const text of ['a', 'b']) chunks.push((await once((await echoing()).end(text), 'data'))[0])
  expect(chunks.join('')).toBe('ab')
})

test('a paused socket emits nothing, and keeps the order of its bytes', async () => {
  const socket = await echoing()
  let heard = ''
  socket.on('data', chunk => (heard += chunk)).pause()
  // As Node does after a `resume()` that a `pause()` has followed at once.
  socket.read(0)
  socket.write('a')
  await expect.poll(() => socket.bytesRead).toBe(1)
  expect(heard).toBe('')
  await once(socket.end('b').resume(), 'close')
  expect(heard).toBe('ab')
})
