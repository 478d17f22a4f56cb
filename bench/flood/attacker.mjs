// One anonymous client with 80 connections, in its own process. It uses bare sockets, to take little CPU from the application.
// A message { port, kind, token } begins a flood. An empty message ends it, and is answered with the number of responses.
import { once } from 'node:events'
import { connect } from 'node:net'

const CONNECTIONS = 80
/** The authors have the rows before this one. */
const FIRST_ROW = 100

let isFlooding = false
let floods = []

async function flood({ port, kind, token }, row) {
  const socket = connect(port, '127.0.0.1')
  const request = Buffer.from(`GET /${kind}/${row} HTTP/1.1\r\nHost: app\r\nTidemark-Token: ${token}\r\n\r\n`)
  let responses = 0
  socket.on('data', () => {
    responses++
    if (isFlooding) socket.write(request)
    else socket.end()
  })
  socket.write(request)
  await once(socket, 'close')
  return responses
}

process.on('message', async order => {
  isFlooding = order.kind !== undefined
  if (isFlooding) floods = Array.from({ length: CONNECTIONS }, (_, i) => flood(order, FIRST_ROW + i))
  else process.send((await Promise.all(floods.splice(0))).reduce((sum, count) => sum + count, 0))
})
process.on('disconnect', () => process.exit())
