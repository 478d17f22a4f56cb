/** Forwards connections to a local port, which a message can change. It has its own process, so that a test can freeze it. */
import { connect, createServer } from 'node:net'

let target = Number(process.argv[2])
const backlog = Number(process.argv[3])

const gateway = createServer(client => {
  const server = connect(target, '127.0.0.1').on('error', () => client.destroy())
  client.on('error', () => server.destroy())
  client.pipe(server).pipe(client)
})
gateway.listen({ host: '127.0.0.1', port: 0, backlog }, () => process.send(gateway.address().port))

process.on('message', port => {
  target = port
})
process.on('disconnect', () => process.exit())
