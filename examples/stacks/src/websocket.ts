// A user writes over a WebSocket (ws), and reads over HTTP (Express). Or the other way round.
import { createServer } from 'node:http'
import express from 'express'
import { readYourWrites } from 'tidemark/express' // sessions
import { readYourWrites as onSockets } from 'tidemark/websocket' // sessions
import { WebSocketServer } from 'ws'
import { addPhoto, db, findPhoto, listen, user } from './common.js'

const app = express()
const server = createServer(app)
const sockets = new WebSocketServer({ server })
app.use(readYourWrites(db, { user })) // sessions
onSockets(db, sockets, { user }) // sessions

app.post('/photos', express.urlencoded(), async (req, res) => {
  res.json(await addPhoto(user(req), req.body.caption))
})
app.get('/photos/:id', async (req, res) => {
  res.json(await findPhoto(Number(req.params.id)))
})

sockets.on('connection', (socket, request) => {
  socket.on('error', console.error)
  socket.on('message', async message => {
    try {
      const { event, data } = JSON.parse(message.toString())
      socket.send(JSON.stringify(event === 'add' ? await addPhoto(user(request), data) : await findPhoto(data)))
    } catch (error) {
      console.error(error)
      socket.close(1011)
    }
  })
})

listen(server)
