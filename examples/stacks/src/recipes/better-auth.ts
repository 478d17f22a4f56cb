// better-auth. The primary serves the logins, and replicas serve the application's reads.
// Set BETTER_AUTH_SECRET, and BETTER_AUTH_URL to the site's origin.
import { createServer } from 'node:http'
import { betterAuth } from 'better-auth'
import { getMigrations } from 'better-auth/db/migration'
import { fromNodeHeaders, toNodeHandler } from 'better-auth/node'
import express, { type Request } from 'express'
import { readYourWrites } from 'tidemark/express'
import { db, findPhoto, listen } from '../common.js'

const options = { database: db.background.pool, emailAndPassword: { enabled: true } }
await (await getMigrations(options)).runMigrations()
const auth = betterAuth(options)

async function user(req: Request) {
  const login = await auth.api.getSession({ headers: fromNodeHeaders(req.headers) })
  return login?.user.id
}

const app = express()
// The first mount covers what your hooks write through `db.pool` during a sign-up. better-auth streams its responses,
// so the client then reads `latest` for `lateWritesMs`.
app.use(readYourWrites(db))
app.all('/api/auth/*path', toNodeHandler(auth))
app.use(readYourWrites(db, { user }))

app.get('/photos/:id', async (req, res) => {
  if (db.currentSession?.user === undefined) res.sendStatus(401)
  else res.json(await findPhoto(Number(req.params.id)))
})

listen(createServer(app))
