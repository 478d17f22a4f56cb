import { once } from 'node:events'
import { createServer } from 'node:net'
import { expect, onTestFinished, test } from 'vitest'
import { ReservedPorts } from './reserved-ports.ts'

function newPorts() {
  const ports = new ReservedPorts()
  onTestFinished(() => ports.releaseAll())
  return ports
}

async function listenOn(port) {
  const server = createServer().listen(port, '127.0.0.1')
  onTestFinished(() => void server.close())
  await once(server, 'listening')
}

test('nobody else gets a reserved port until it is released', async () => {
  const [owner, other] = [newPorts(), newPorts()]
  const port = await owner.reserveAny()
  expect(await other.reserve(port)).toBe(false)

  owner.releaseAll()
  expect(await other.reserve(port)).toBe(true)
})

test('a port on which somebody listens cannot be reserved', async () => {
  const owner = newPorts()
  const port = await owner.reserveAny()
  await listenOn(port)
  owner.releaseAll()

  expect(await newPorts().reserve(port)).toBe(false)
})
