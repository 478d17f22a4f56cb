// A rendering server that calls its API for the browser. Only the API uses Tidemark.
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import express, { type Request, type Response } from 'express'
import { readYourWrites } from 'tidemark/express'
import { addPhoto, db, findPhoto, listen } from '../common.js'

// The API is usually a process of its own.
const apiServer = express()
  .use(readYourWrites(db))
  .post('/photos', express.urlencoded(), async (req, res) => res.json(await addPhoto('guest', req.body.caption)))
  .get('/photos/:id', async (req, res) => res.json(await findPhoto(Number(req.params.id))))
  .listen(0, '127.0.0.1')
await once(apiServer, 'listening')
const API_URL = `http://127.0.0.1:${(apiServer.address() as AddressInfo).port}`

function apiFor(req: Request, res: Response) {
  const nameOf = (cookie: string) => cookie.split('=')[0]
  const cookies = new Map(req.headers.cookie?.split('; ').map(pair => [nameOf(pair), pair]))
  return async (path: string, init: RequestInit = {}) => {
    const headers = new Headers(init.headers)
    headers.set('Cookie', [...cookies.values()].join('; '))
    const answer = await fetch(API_URL + path, { ...init, headers })
    for (const line of answer.headers.getSetCookie()) {
      const others = [res.get('Set-Cookie') ?? []].flat().filter(old => nameOf(old) !== nameOf(line))
      res.set('Set-Cookie', [...others, line]).set('Cache-Control', 'private') // for the next page
      cookies.set(nameOf(line), line.split(';')[0]) // for this page's next call
    }
    return answer.json()
  }
}

// JSON stands for the rendered pages.
const pages = express()
pages.post('/photos', express.urlencoded(), async (req, res) => {
  const api = apiFor(req, res)
  const { id } = await api('/photos', { method: 'POST', body: new URLSearchParams(req.body) })
  res.json({ id, preview: await api(`/photos/${id}`) })
})
pages.get('/photos/:id', async (req, res) => {
  res.json(await apiFor(req, res)(`/photos/${Number(req.params.id)}`))
})

listen(createServer(pages))
