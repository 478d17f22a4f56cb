// Only pipes bytes to the server of a URL. It shows what Node's sockets cost, before a proxy does anything.
import { connect, createServer } from 'node:net'

const { hostname: host, port } = new URL(process.argv[2])
const relay = createServer({ noDelay: true }, client => {
  const server = connect({ host, port, noDelay: true })
  client.on('error', () => server.destroy()).pipe(server)
  server.on('error', () => client.destroy()).pipe(client)
})
relay.listen(0, '127.0.0.1', () => console.log(`127.0.0.1:${relay.address().port}`))
