/** Uses the real express-session, with a store that records its calls and can fail. */
import { createServer, type Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import express from 'express'
import login from 'express-session'
import { afterAll, beforeAll, beforeEach, expect, test } from 'vitest'
import type { Position } from '../../src/core/position/position.ts'
import { readYourWrites } from '../../src/http/express.ts'
import { Jar, send, TestDatabase, warningsDuring } from './fixtures.ts'

declare module 'express-session' {
  interface SessionData {
    cart: number
  }
}

const db = new TestDatabase()
let fails = false

/** Writes through the session in scope, as one on `db.pool` does. */
class Store extends login.MemoryStore {
  /** Where the logins are that were saved; the answer is to tell of the first. */
  saves: Position[] = []
  /** Runs when the next login is saved, before that is answered. */
  whenSaved = () => {}

  override set(id: string, session: login.SessionData, done?: (error?: unknown) => void): void {
    const save = async () => {
      const position = await this.#write()
      if (fails) throw new Error('there is no primary')
      this.saves.push(position)
    }
    const saved = () => {
      this.whenSaved()
      this.whenSaved = () => {}
      done?.()
    }
    save().then(() => super.set(id, session, saved), done)
  }

  override touch(...args: Parameters<login.MemoryStore['touch']>): void {
    this.#write().then(() => super.touch(...args), args[2])
  }

  async #write(): Promise<Position> {
    await new Promise(resolve => setImmediate(resolve))
    return db.write()
  }
}

const store = new Store()
let server: Server
let origin: string
let errors: unknown[] = []
const jar = new Jar()

beforeAll(async () => {
  const app = express().use(readYourWrites(db))
  app.use(login({ store, secret: 'a secret', resave: false, saveUninitialized: false }))
  app.use(readYourWrites(db, { user: () => 'ann' }))
  app.all('/cart', (req, res) => {
    req.session.cart = (req.session.cart ?? 0) + 1
    res.status(201).send(`${req.session.cart} in the cart`)
  })
  app.post('/late', (req, res, next) => {
    req.session.regenerate(error => {
      if (error) return next(error)
      store.whenSaved = () => {
        req.session.cart = 7
      }
      req.session.cart = 6
      res.send('ok')
    })
  })
  app.post('/saved', (req, res, next) => {
    req.session.regenerate(() => {
      req.session.cart = 1
      req.session.save(error => (error ? next(error) : res.send('ok')))
    })
  })
  app.post('/careless', (req, res) => {
    req.session.regenerate(() => {
      req.session.cart = 1
      req.session.save(() => res.send('ok'))
    })
  })
  app.get('/look', (req, res) => void res.send(`${req.session.cart} in the cart`))
  app.get('/mistake', (req, res) => {
    req.session.cart = 0
    res.send('ok')
    throw new Error('after the answer')
  })
  const answer: express.ErrorRequestHandler = (error, _req, res, _next) => {
    errors.push(error.message)
    if (!res.headersSent) res.status(500).send('failed')
  }
  server = createServer(app.use(answer))
  await new Promise<void>(resolve => server.listen(0, '127.0.0.1', resolve))
  origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
})
afterAll(() => {
  server?.close()
  server?.closeAllConnections()
})
beforeEach(() => {
  fails = false
  errors = []
  store.saves = []
})

async function visit(method: string, path: string) {
  const answer = await send(origin, method, path, jar.headers)
  jar.take(answer)
  return answer
}

test('a changed login is covered by the token; a login that was only read is not, and causes no warning', async () => {
  const warnings = await warningsDuring(async () => {
    for (const body of ['1 in the cart', '2 in the cart']) {
      const answer = await visit('POST', '/cart')
      expect(answer.status).toBe(201)
      expect(answer.body).toBe(body)
      const { writes } = db.codec.decode(jar.tokens[0]!, { boundTo: 'ann' })
      expect(writes.includes(store.saves[0]!)).toBe(true)
      store.saves = []
    }
    const tokens = jar.tokens
    expect((await visit('GET', '/look')).body).toBe('2 in the cart')
    expect(jar.tokens).toEqual(tokens)
  })
  expect(warnings).toEqual([])
})

test('if a login cannot be saved, a GET request is still answered, and other requests fail', async () => {
  fails = true
  const warnings = await warningsDuring(async () => {
    expect((await visit('GET', '/cart')).status).toBe(201)
  })
  expect(warnings.map(({ message }) => message)).toEqual(['a changed login was not saved'])
  expect(errors).toEqual([])
  // Also when the application has saved the login itself, whether it looks at the error or not.
  for (const path of ['/cart', '/saved', '/careless']) {
    errors = []
    const refused = await visit('POST', path)
    expect(refused.status).toBe(500)
    expect(refused.body).toBe('failed')
    expect(errors).toEqual(['there is no primary'])
  }
})

test('a login that changes while it is being saved is saved once more', async () => {
  await visit('POST', '/late')
  expect((await visit('GET', '/look')).body).toBe('7 in the cart')
  expect(store.saves).toHaveLength(2)
})

test('a login that is saved needs its store no more', async () => {
  store.whenSaved = () => {
    fails = true
  }
  const answer = await visit('POST', '/saved')
  expect(answer.status).toBe(200)
  expect(answer.body).toBe('ok')
  expect(errors).toEqual([])
})

test('an error handler that answers while the login is being saved has its way, whole', async () => {
  const answer = await visit('GET', '/mistake')
  expect(answer.status).toBe(500)
  expect(answer.body).toBe('failed')
})
