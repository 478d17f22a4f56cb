// A photo app with logins in the database. express-session and connect-pg-simple use the same pool as the application.
// So replicas serve the look-ups, and a login that is revoked elsewhere can still read until they have caught up. To end
// it at once, give the store `db.background.pool`.
import type { AddressInfo } from 'node:net'
import loginStore from 'connect-pg-simple'
import express from 'express'
import login from 'express-session'
import { notReadyHandler, readYourWrites } from 'tidemark/express'
import { type TidemarkConfig, tidemark } from 'tidemark/postgres'

declare module 'express-session' {
  interface SessionData {
    user: string
  }
}

const DAY_MS = 24 * 60 * 60 * 1_000

export async function createApp(config: TidemarkConfig, port = 0) {
  const db = await tidemark({ ...config, guarantee: 'read-your-writes' })
  const store = new (loginStore(login))({ pool: db.pool, disableTouch: true })

  const app = express()
  app.use(express.urlencoded())
  // First mount: takes the browser's token. So the look-up goes to a server that has the login.
  app.use(readYourWrites(db))
  app.use(
    login({
      store,
      secret: config.secret as string,
      resave: false,
      saveUninitialized: false,
      cookie: { maxAge: 30 * DAY_MS, sameSite: 'lax' },
    }),
  )
  // Second mount: now the user is known.
  app.use(readYourWrites(db, { user: req => req.session.user }))

  app.post('/login', (req, res, next) => {
    // Each login gets a new session id, against session fixation.
    req.session.regenerate(error => {
      if (error) return next(error)
      req.session.user = req.body.name // replace this with your password check
      res.redirect(303, '/me')
    })
  })
  app.post('/logout', (req, res, next) => {
    req.session.destroy(error => (error ? next(error) : res.redirect(303, '/me')))
  })
  app.post('/photos', async (req, res) => {
    await db.pool.query('insert into photos (author, caption) values ($1, $2)', [req.session.user, req.body.caption])
    res.redirect(303, '/me')
  })
  app.get('/me', async (req, res) => {
    const { user } = req.session
    const { rows } = await db.pool.query('select * from photos where author = $1 order by id desc limit 20', [user ?? ''])
    res.json({ user: user ?? null, photos: rows })
  })
  app.use(notReadyHandler)

  const server = app.listen(port)
  await new Promise((resolve, reject) => server.once('listening', resolve).once('error', reject))
  return {
    url: `http://localhost:${(server.address() as AddressInfo).port}`,
    async close() {
      await new Promise(resolve => server.close(resolve))
      store.close()
      await db.close()
    },
  }
}

if (process.argv[1] === import.meta.filename) {
  const { PRIMARY_URL, REPLICA_URL, TIDEMARK_SECRET } = process.env
  const app = await createApp({ primary: PRIMARY_URL!, replicas: [REPLICA_URL!], secret: TIDEMARK_SECRET }, 3000)
  console.log(`Listening on ${app.url}`)
}
