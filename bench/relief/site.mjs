// A way behind a real HTTP server, and its users' clients. All ways get one, so that their page times can be compared.
import { once } from 'node:events'
import { Agent, createServer, request } from 'node:http'
import { text } from 'node:stream/consumers'

export const userOf = req => Number(req.url.slice(1))

/** Of every five users, two are visitors, two are signed in with a browser, and one has an API key. */
const MIXED_CLIENTS = ['visitor', 'browser', 'visitor', 'browser', 'API key']
export const mixedClient = user => MIXED_CLIENTS[user % MIXED_CLIENTS.length]

/** `render(user, writes, access)` makes a page. `visit(user, writes)` fetches it, by POST if it writes. */
export async function startSite({ serve, middleware = handler => handler, clientOf = () => 'browser' }, render) {
  const server = createServer(
    middleware(async (req, res) => {
      const [user, writes] = [userOf(req), req.method === 'POST']
      try {
        res.end(JSON.stringify(await serve(user, access => render(user, writes, access), writes)))
      } catch (error) {
        res.writeHead(500).end(error.stack)
      }
    }),
  )
  server.keepAliveTimeout = 0
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const target = { host: '127.0.0.1', port: server.address().port, agent: new Agent({ keepAlive: true }) }
  const cookies = new Map()
  return {
    async visit(user, writes) {
      const jar = cookies.get(user) ?? new Map()
      cookies.set(user, jar)
      const headers =
        clientOf(user) === 'API key' ? { authorization: `Bearer ${user}` } : { cookie: [...jar.values()].join('; ') }
      const sent = request({ ...target, method: writes ? 'POST' : 'GET', path: `/${user}`, headers })
      const [response] = await once(sent.end(), 'response')
      const body = await text(response)
      if (response.statusCode !== 200) throw new Error(body)
      for (const line of response.headers['set-cookie'] ?? []) {
        const [pair] = line.split(';')
        const [name, value] = pair.split('=')
        if (value === '') jar.delete(name)
        else jar.set(name, pair)
      }
      return JSON.parse(body)
    },
    close() {
      target.agent.destroy()
      server.close()
    },
  }
}
