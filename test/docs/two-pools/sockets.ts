/** The guide's WebSocket server. It needs `ws`, which only `examples/stacks` installs. */
import { type EventEmitter, once } from 'node:events'
import express from 'express'
import { describe, expect, onTestFinished, test } from 'vitest'
import type { Tidemark } from '../../../src/engines/postgres/index.js'
import { newId, useServers, WHERE } from '../../orm/servers.js'
import { runGuide, urlOf } from './guide.js'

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
}
