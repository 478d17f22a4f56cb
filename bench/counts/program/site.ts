/** A small site that is shaped like Unleash: Express, express-session with its logins in the database, and two Knex instances. */
import express, { type Express, type Request } from 'express'
import session, { type SessionData } from 'express-session'
import type { Knex } from 'knex'
import { readYourWrites } from 'tidemark/express'
import type { Tidemark } from 'tidemark/postgres'

type Done = (error: unknown, login?: SessionData) => void

const HOUR_MS = 3_600_000

class LoginTable extends session.Store {
  readonly #writer: Knex
  readonly #reader: Knex

  constructor(writer: Knex, reader: Knex) {
    super()
    this.#writer = writer
    this.#reader = reader
  }

  override get(id: string, done: Done): void {
    const found = this.#reader('logins').first('login').where({ id })
    found.then(row => done(null, row?.login), done)
  }

  override set(id: string, login: SessionData, done: Done): void {
    this.#writer('logins').insert({ id, login }).onConflict('id').merge().asCallback(done)
  }

  override touch(id: string, { cookie }: SessionData, done = () => {}): void {
    this.#writer('logins').update({ expires: cookie.expires }).where({ id }).asCallback(done)
  }

  override destroy(id: string, done: Done): void {
    this.#writer('logins').delete().where({ id }).asCallback(done)
  }
}

const loginOf = (req: Request) => req.session as { user?: string } | undefined

export function createSite(writer: Knex, reader: Knex, db: Tidemark | undefined): Express {
  const app = express()
  const store = new LoginTable(writer, reader)
  app.use(session({ store, secret: 'for benchmarks', resave: false, saveUninitialized: false, cookie: { maxAge: HOUR_MS } }))
  if (db !== undefined) app.use(readYourWrites(db, { user: (req: Request) => loginOf(req)?.user }))

  const photo = (id: string, from = reader) => from('photos').first('id', 'author', 'caption').where({ id })
  const album = (id: string) => reader('albums').first('id', 'title').where({ id })
  const edit = (id: string, on = writer) => on('photos').update({ caption: 'new' }).where({ id })

  app.post('/login/:id', (req, res) => {
    loginOf(req)!.user = req.params.id
    res.json({})
  })

  app.get('/page/:id', async ({ params: { id } }, res) => {
    res.json([await photo(id), await album(id), await photo('1'), await album('1')])
  })

  app.post('/write/:id', async ({ params: { id } }, res) => {
    res.json([await photo(id), await album(id), await edit(id)])
  })

  app.post('/transaction/:id', async ({ params: { id } }, res) => {
    res.json([await album(id), await writer.transaction(async tx => [await photo(id, tx), await edit(id, tx)])])
  })

  return app
}
