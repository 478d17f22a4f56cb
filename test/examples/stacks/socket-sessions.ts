/** Tests of `tidemark/websocket` itself. They need the real servers of ws and Socket.IO, which only the example installs. */
import { type EventEmitter, once } from 'node:events'
import { createServer, type IncomingMessage, type Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import { expect, onTestFinished, test } from 'vitest'
import { tidemark } from '../../../src/engines/postgres/index.ts'
import { readYourWrites } from '../../../src/http/websocket.ts'
import { Browser } from '../browser.ts'
import type { InstalledExample } from '../install-example.ts'
import { load, openSocketIo, openWs } from './clients.ts'

const user = ({ headers }: IncomingMessage) => headers['x-user']?.toString()
const browserOf = (name: string) => new Browser([], { 'x-user': name })
const cookieNames = ({ tokenCookies }: Browser) => tokenCookies.map(cookie => cookie.split(/[.=]/)[0])

export function testSocketSessions(given: () => { example: InstalledExample; primary: string }): void {
  async function setUp() {
    const { example, primary } = given()
    const warnings: string[] = []
    const db = await tidemark({
      primary,
      waitForCatalog: true,
      guarantee: 'read-your-writes',
      secret: 'a secret of the sockets’ tests',
      logger: { warn: line => warnings.push(line) },
    })
    const server: Server = createServer()
    await once(server.listen(0, '127.0.0.1'), 'listening')
    onTestFinished(async () => {
      server.close().closeAllConnections()
      await db.close()
    })
    return { example, db, server, warnings, url: `http://127.0.0.1:${(server.address() as AddressInfo).port}` }
  }

  test('ws without a server: each listener runs in the session of its own connection', async () => {
    const { example, db, server, url } = await setUp()
    const sockets = new (load(example, 'ws').WebSocketServer)({ noServer: true })
    readYourWrites(db, sockets, { user })
    const seen: string[] = []
    const note = (what: string) => () => seen.push(`${what} ${db.currentSession?.user}`)
    server.on('upgrade', (request, socket, head) =>
      sockets.handleUpgrade(request, socket, head, (connection: EventEmitter) => {
        note('open')()
        connection.on('message', note('message')).on('close', note('close'))
        connection.on('message', () => {
          for (const other of sockets.clients) if (other !== connection) other.terminate()
        })
      }),
    )
    const ada = await openWs(example, browserOf('ada'), url)
    await openWs(example, browserOf('bob'), url)
    ada.send('close the others')
    await expect.poll(() => seen).toEqual(['open ada', 'open bob', 'message ada', 'close bob'])
  })

  test('a second call for one server sets no second cookie, and a user that verifyClient finds counts', async () => {
    const { example, db, server, url } = await setUp()
    const verified = new WeakMap<IncomingMessage, string>()
    const verifyClient = ({ req }: { req: IncomingMessage }) => verified.set(req, 'grace')
    const sockets = new (load(example, 'ws').WebSocketServer)({ server, verifyClient })
    readYourWrites(db, sockets, { user: request => verified.get(request) })
    readYourWrites(db, sockets)
    const users: unknown[] = []
    sockets.on('connection', () => users.push(db.currentSession?.user))
    const browser = new Browser([])
    await openWs(example, browser, url)
    expect(users).toEqual(['grace'])
    expect(cookieNames(browser)).toEqual(['tidemark'])
  })

  test.each(['ws', 'polling', 'websocket'])(
    '%s: if `user` throws, only that connection ends, and the log says why',
    async way => {
      const { example, db, server, url, warnings } = await setUp()
      const sockets = way === 'ws' ? new (load(example, 'ws').WebSocketServer)({ server }) : load(example, 'socket.io')(server)
      readYourWrites(db, sockets, { user: request => JSON.parse(user(request)!) })
      const users: unknown[] = []
      sockets.on('connection', () => users.push(db.currentSession?.user))
      const open = (name: string) =>
        way === 'ws' ? openWs(example, browserOf(name), url) : openSocketIo(example, browserOf(name), url, [way])
      await expect(open('no JSON')).rejects.toThrow()
      await open('7')
      expect(users).toEqual(['7'])
      expect(warnings).toContainEqual(
        expect.stringMatching(/a WebSocket was closed, because the option user failed.*SyntaxError/),
      )
    },
  )

  test.each(['polling', 'websocket'])(
    'Socket.IO by %s: a namespace has sessions, and reconnecting leaves one cookie',
    async way => {
      const { example, db, server, url } = await setUp()
      const photos = load(example, 'socket.io')(server).of('/photos')
      readYourWrites(db, photos)
      photos.use((socket: { request: IncomingMessage }, next: () => void) => {
        db.currentSession!.identify(user(socket.request)!)
        next()
      })
      photos.on('connection', (socket: EventEmitter) => socket.on('who', answer => answer(db.currentSession?.user)))
      const browser = browserOf('ada')
      for (let n = 0; n < 3; n++) {
        const socket = await openSocketIo(example, browser, `${url}/photos`, [way])
        expect(await socket.emitWithAck('who')).toBe('ada')
        expect(cookieNames(browser)).toEqual(['tidemark'])
      }
    },
  )

  test('a wrong server or option is an error that says what was expected', async () => {
    const { example, db, server } = await setUp()
    const unattached = load(example, 'socket.io')()
    for (const wrong of [server, unattached, undefined]) {
      expect(() => readYourWrites(db, wrong)).toThrow(/needs a WebSocketServer of ws, or a Socket.IO server that is attached/)
    }
    expect(() => readYourWrites(db, unattached.attach(server), { user: 'ada' as never })).toThrow(/user/)
  })
}
