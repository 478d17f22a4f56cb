// One process of the site in browser-burst.long.test.ts. It prints its port.
import express from 'express'
import { fastest } from 'tidemark'
import { readYourWrites } from 'tidemark/express'
import { tidemark } from 'tidemark/postgres'

const { PRIMARY, REPLICA } = process.env

const db = await tidemark({
  primary: PRIMARY,
  replicas: [REPLICA],
  guarantee: 'read-your-writes',
  secret: 'a secret that the fleet shares',
  ladder: [fastest({ maxLagMs: 3_600_000 })],
  waitForCatalog: true,
  pollTimeoutMs: 60_000,
  connectTimeoutMs: 60_000,
})

const loginOf = req => /(?:^|; )login=(\w+)/.exec(req.headers.cookie ?? '')?.[1]
const usual = readYourWrites(db)
// Bursts are counted per database object. A new one for each request is like a fleet with a process for each request.
const isolated = () => readYourWrites({ session: db.session.bind(db) })

const app = express()
app.use((req, res, next) => {
  res.set('Content-Security-Policy', `img-src${' https://cdn.example.com'.repeat(90)}`)
  const middleware = 'isolated' in req.query ? isolated() : usual
  middleware(req, res, next)
})
app.get('/login/:name', (req, res) => res.cookie('login', req.params.name).send('welcome'))
app.post('/notes', async (req, res) => {
  await db.pool.query('insert into notes values ($1)', [loginOf(req)])
  res.end()
})
app.get('/notes/:author', async (req, res) => {
  const { rowCount } = await db.pool.query('select from notes where author = $1', [req.params.author])
  res.send(`${loginOf(req) ?? 'nobody'} sees ${rowCount}`)
})
const server = app.listen(0, '127.0.0.1', () => console.log(server.address().port))
