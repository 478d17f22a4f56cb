/** Which writes at the end of a response wait for replicas, with the real express-session. */
import { once } from 'node:events'
import type { AddressInfo } from 'node:net'
import express from 'express'
import login from 'express-session'
import { expect, onTestFinished, test } from 'vitest'
import { readYourWrites } from '../../src/http/express.ts'
import { waitsWith } from '../../src/modes/commit-wait/commit-wait.ts'
import { TestDatabase } from './fixtures.ts'

async function start(options: Partial<login.SessionOptions> = {}) {
  const db = new TestDatabase()
  const writes: string[] = []
  const note = (name: string) => writes.push(waitsWith(db.currentSession?.writePolicy) ? `${name} waits` : name)

  const store = new login.MemoryStore()
  for (const name of ['set', 'touch', 'destroy'] as const) {
    const original = store[name]
    store[name] = (...args: unknown[]) => note(name) && Reflect.apply(original, store, args)
  }

  const audit: express.RequestHandler = (_req, res, next) => {
    const { end } = res
    res.end = (...args: unknown[]) => note('audit') && Reflect.apply(end, res, args)
    next()
  }
  const logins = login({ store, secret: 'a secret', resave: false, saveUninitialized: true, unset: 'destroy', ...options })
  const app = express().use(audit, logins, audit, readYourWrites(db), (req, res) => {
    if (req.path === '/change') Object.assign(req.session, { name: 'ann' })
    if (req.path === '/logout') Object.assign(req, { session: null })
    if (req.path === '/expire-late') res.flushHeaders()
    if (req.path.startsWith('/expire')) req.session.cookie.expires = new Date(0)
    res.end('page')
  })

  const server = app.listen(0, '127.0.0.1')
  onTestFinished(() => void server.close())
  await once(server, 'listening')

  let cookie = ''
  async function writesOf(path: string) {
    const { port } = server.address() as AddressInfo
    const response = await fetch(`http://127.0.0.1:${port}${path}`, { headers: { cookie, connection: 'close' } })
    await response.text()
    cookie ||= response.headers.getSetCookie()[0].split(';')[0]
    return writes.splice(0)
  }
  return { store, writesOf }
}

test('only the touch of a login waits for no replica', async () => {
  const { store, writesOf } = await start()
  const { touch } = store

  expect(await writesOf('/')).toContain('set waits')
  expect(await writesOf('/')).toEqual(['audit waits', 'touch', 'audit waits'])
  expect(await writesOf('/change')).toContain('set waits')
  expect(await writesOf('/logout')).toContain('destroy waits')
  expect(store.touch).toBe(touch)
})

test.each(['/expire', '/expire-late'])('the touch of %s ends a login, and waits', async path => {
  const { writesOf } = await start()
  await writesOf('/')

  expect((await writesOf(path)).filter(write => write.startsWith('touch'))).toEqual(['touch waits'])
})

test('no touch follows the save of a changed login', async () => {
  const { writesOf } = await start()
  await writesOf('/')

  expect(await writesOf('/change')).toEqual(['set waits', 'audit waits', 'audit waits'])
})

test('with resave, the save of an unchanged login waits', async () => {
  const { writesOf } = await start({ resave: true })
  await writesOf('/')

  expect(await writesOf('/')).toContain('set waits')
})
