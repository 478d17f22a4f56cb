import { once } from 'node:events'
import { createServer, request } from 'node:http'
import { connect, createServer as createHttp2Server } from 'node:http2'
import type { AddressInfo } from 'node:net'
import { expect, onTestFinished, test } from 'vitest'
import { IncomingRequests } from './incoming-requests.ts'

test('a request goes on in the listener of its `end`, also if its body comes late', async () => {
  const requests = new IncomingRequests()
  onTestFinished(() => requests.close())
  expect(requests.current()).toBeUndefined()

  const seen: (object | undefined)[] = []
  await using server = createServer((incoming, response) => {
    seen.push(requests.current())
    incoming.resume().on('end', () => {
      seen.push(requests.current())
      response.end()
    })
    response.flushHeaders()
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')

  const outgoing = request({ host: '127.0.0.1', port: (server.address() as AddressInfo).port, method: 'POST', agent: false })
  outgoing.flushHeaders()
  const [answer] = await once(outgoing, 'response')
  outgoing.end('body')
  await once(answer.resume(), 'end')

  expect(seen[0]).toBeDefined()
  expect(seen[1]).toBe(seen[0])
})

test('the requests on one HTTP/2 connection are told apart, also in the listener of their `end`', async () => {
  const requests = new IncomingRequests()
  onTestFinished(() => requests.close())
  requests.current()

  const seen: (object | undefined)[][] = []
  await using server = createHttp2Server((incoming, response) => {
    const atStart = requests.current()
    incoming.resume().on('end', () => {
      seen.push([atStart, requests.current()])
      response.end()
    })
    response.write('started')
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')

  const session = connect(`http://127.0.0.1:${(server.address() as AddressInfo).port}`)
  const streams = [1, 2, 3].map(() => session.request({ ':method': 'POST' }))
  await Promise.all(streams.map(stream => once(stream, 'response')))
  await Promise.all(streams.map(stream => once(stream.end('body').resume(), 'end')))
  session.close()

  expect(new Set(seen.map(([atStart]) => atStart)).size).toBe(3)
  for (const [atStart, atEnd] of seen) expect(atEnd).toBe(atStart)
})

test('a request gets one listener, however many databases watch it', async () => {
  const watchers = Array.from({ length: 20 }, () => new IncomingRequests())
  for (const each of watchers) {
    onTestFinished(() => each.close())
    each.current()
  }
  watchers.pop()!.close()

  let seen: { identities: unknown[]; listeners: number } | undefined
  await using server = createServer((incoming, response) => {
    seen = { identities: watchers.map(each => each.current()), listeners: incoming.listenerCount('end') }
    response.setHeader('Connection', 'close').end()
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  await fetch(`http://127.0.0.1:${(server.address() as AddressInfo).port}`).then(response => response.text())

  expect(seen?.identities).not.toContain(undefined)
  expect(seen?.listeners).toBe(1)
})
