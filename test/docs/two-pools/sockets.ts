/** The guide's WebSocket server. It needs `ws`, which only `examples/stacks` installs. */
import { type EventEmitter, once } from 'node:events'
import express from 'express'
import { describe, expect, onTestFinished, test } from 'vitest'
import type { Tidemark } from '../../../src/engines/postgres/index.ts'
import { readYourWrites } from '../../../src/http/express.ts'
import { memoryTokenStore } from '../../../src/index.ts'
import { Browser } from '../../examples/browser.ts'
import { newId, REPLICA, useServers, WHERE } from '../../orm/servers.ts'
import { whilePaused } from '../../support/replicas.ts'
import { runGuide, urlOf } from './guide.ts'

type Socket = EventEmitter & { send(text: string): void; terminate(): void }

interface Ws {
  readonly WebSocketServer: unknown
  readonly WebSocket: new (url: string, options: object) => Socket
}

export function testGuideSockets(loadWs: () => Ws): void {
  describe('the WebSockets of the guide to two pools', () => {
    const servers = useServers('postgres')

    /** Each message saves a row, and is answered with the socket's user and the number of such rows in the read pool. */
    async function serve(changes = {}) {
      const { WebSocket, WebSocketServer } = loadWs()
      const db = await runGuide<Tidemark>(servers, 'one pool for all replicas', { result: 'db' })
      await expect.poll(async () => (await db.replica.pool.query(WHERE)).rows).toEqual([{ node: 'replica' }])

      const server = express().listen(0, '127.0.0.1')
      const userOfKey = async (authorization?: string) => (authorization === 'Bearer key' ? 'ann' : undefined)
      const names = { db, server, userOfKey, WebSocketServer }
      const sockets = await runGuide<EventEmitter>(servers, 'onSockets', { names, changes, result: 'sockets' })

      async function saveAndRead(socket: Socket) {
        const id = newId()
        await db.primary.pool.query('INSERT INTO notes VALUES ($1)', [id])
        const { rowCount } = await db.replica.pool.query('SELECT id FROM notes WHERE id = $1', [id])
        socket.send(`${db.currentSession?.user} finds ${rowCount}`)
      }
      sockets.on('connection', (socket: Socket) => socket.on('message', () => saveAndRead(socket)))

      const url = (await urlOf(server)).replace('http', 'ws')
      return async (key: string) => {
        const client = new WebSocket(url, { headers: { authorization: `Bearer ${key}` } })
        await once(client, 'open')
        onTestFinished(() => client.terminate())

        client.send('save')
        return String((await once(client, 'message'))[0])
      }
    }

    test('a socket reads its write, and a wrong key opens none', async () => {
      const chat = await serve()

      expect(await chat('key')).toBe('ann finds 1')
      await expect(chat('wrong')).rejects.toThrow('401')
    })

    test('control: without tidemark/websocket, it misses the write', async () => {
      const chat = await serve({ 'onSockets(db,': 'void (db,' })

      await expect.poll(() => chat('key')).toBe('undefined finds 0')
    })
  })

  describe('a WebSocket that logs in with its first message', () => testFirstMessageLogin(loadWs))
}

function testFirstMessageLogin(loadWs: () => Ws): void {
  const servers = useServers('postgres')

  /** The socket's first message is its user. Each later one saves a note, and HTTP looks for notes. */
  async function serve(options: string) {
    const { WebSocketServer } = loadWs()
    const withStore = { names: { store: memoryTokenStore() }, changes: { 'secret,': 'secret, store,' }, result: 'db' }
    const db = await runGuide<Tidemark>(servers, 'one pool for all replicas', withStore)

    const app = express().use(readYourWrites(db, { user: req => req.get('x-user') }))
    app.get('/:id', async (req, res) => {
      res.json((await db.replica.pool.query('SELECT id FROM notes WHERE id = $1', [req.params.id])).rowCount === 1)
    })
    const server = app.listen(0, '127.0.0.1')

    const names = { db, server, WebSocketServer, userOfKey: async () => '' }
    const changes = { 'user: request => users.get(request)': options }
    const sockets = await runGuide<EventEmitter>(servers, 'onSockets', { names, changes, result: 'sockets' })
    sockets.on('connection', (socket: Socket) =>
      socket.on('message', async message => {
        if (db.currentSession?.user === undefined) await db.currentSession?.identify(String(message))
        else await db.primary.pool.query('INSERT INTO notes VALUES ($1)', [String(message)])
        socket.send('done')
      }),
    )
    return urlOf(server)
  }

  /** Opens Ann's socket, whose cookies her browser keeps, and logs it in. */
  async function logIn(url: string) {
    const browser = new Browser(url, { 'x-user': 'ann' })
    const socket = new (loadWs().WebSocket)(url.replace('http', 'ws'), {})
    socket.on('upgrade', ({ headers }) => headers['set-cookie']?.map((line: string) => browser.keep(line)))
    await once(socket, 'open')
    onTestFinished(() => socket.terminate())

    async function send(message: string): Promise<void> {
      socket.send(message)
      await once(socket, 'message')
    }
    await send('ann')
    return { browser, send }
  }

  /** Whether the browser misses somebody else's note, which only the primary has. */
  async function readsFromReplica(browser: Browser): Promise<boolean> {
    await servers.cluster.resume(REPLICA)
    await servers.cluster.caughtUp()
    return whilePaused(servers.cluster, async () => {
      const id = newId()
      await servers.cluster.query('primary', `INSERT INTO notes VALUES (${id})`)
      return (await browser.get(`/${id}`)) === false
    })
  }

  test("with socketWritesMs: 0, its browser reads from the replica, and sees the socket's later writes", async () => {
    const { browser, send } = await logIn(await serve('socketWritesMs: 0'))

    for (let round = 0; round < 2; round++) {
      await expect.poll(() => readsFromReplica(browser)).toBe(true)
      await whilePaused(servers.cluster, async () => {
        const id = newId()
        await send(String(id))
        expect(await browser.get(`/${id}`)).toBe(true)
      })
    }
  })

  test("control: by default, only the user's other browsers read from the replica", async () => {
    const url = await serve('')
    const { browser } = await logIn(url)

    await expect.poll(() => readsFromReplica(new Browser(url, { 'x-user': 'ann' }))).toBe(true)
    expect(await readsFromReplica(browser)).toBe(false)
  })
}
