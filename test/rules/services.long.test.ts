import { once } from 'node:events'
import express from 'express'
import { expect, onTestFinished, test } from 'vitest'
import { tidemark as onMysql } from '../../src/engines/mysql/index.ts'
import { tidemark as onPostgres } from '../../src/engines/postgres/index.ts'
import { readYourWrites } from '../../src/http/express.ts'
import { betweenServices } from '../../src/http/index.ts'
import { readToken } from '../../src/http/protocol/carrier.ts'
import { memoryTokenStore } from '../../src/index.ts'
import { Jar } from '../http/fixtures.ts'
import { configOf, DEFAULT_POLL_TIMEOUT, NEVER_STUCK } from '../support/database.ts'
import { PATIENCE_MS } from '../support/patience.ts'
import { whilePaused } from '../support/replicas.ts'
import { describeRule, newId, REPLICA } from './table/index.ts'

const except = { PgBouncer: 'a pooler changes neither tokens nor floors' }
const COUNT = 'SELECT id FROM notes WHERE id = '

describeRule('tokens keep their meaning between services and users', { except }, servers => {
  /** A gateway and its service. Both have the routes below, and `/service/…` makes the gateway call the service. */
  async function startSite({ config = {}, serviceNamesUsers = true, afterRead = async () => {} } = {}) {
    const tidemark = servers.engine === 'mysql' ? onMysql : onPostgres
    const options = configOf(servers.cluster, { ...NEVER_STUCK, store: memoryTokenStore(), ...config })

    async function listen(namesUsers: boolean, origin?: string) {
      const db = await tidemark(options)
      onTestFinished(() => db.close())
      const pool = servers.engine === 'mysql' ? db.pool.promise() : db.pool
      const app = express().use(readYourWrites(db, namesUsers ? { user: req => req.query.user } : {}))
      const found = result => `${(result.rows ?? result[0]).length} on ${db.currentSession.lastOutcome.node}`

      app.get('/note', async (req, res) => res.send(found(await pool.query(COUNT + Number(req.query.id)))))
      app.get('/page', async (_, res) => {
        await pool.query(COUNT + 0)
        await afterRead()
        res.send('served')
      })
      app.get('/report', async (req, res) => {
        const read = transaction => transaction.query(COUNT + Number(req.query.id))
        res.send(found(await db.currentSession.transaction(read, { readOnly: true })))
      })
      app.post(['/note', '/logout'], async (req, res) => {
        await pool.query(`INSERT INTO notes VALUES (${Number(req.query.id)})`)
        if (req.path === '/logout') db.currentSession.end()
        res.end()
      })
      app.use('/service', async (req, res) => {
        const answer = await betweenServices(db, { origins: [origin] }).fetch(origin + req.url, { method: req.method })
        res.send(await answer.text())
      })

      const server = app.listen(0, '127.0.0.1')
      onTestFinished(() => void server.close().closeAllConnections())
      await once(server, 'listening')
      return `http://127.0.0.1:${server.address().port}`
    }

    const gateway = await listen(true, await listen(serviceNamesUsers))
    const client = (jar?: Jar) => async (method: string, path: string, query: object) => {
      const response = await fetch(`${gateway}${path}?${new URLSearchParams({ ...query })}`, { method, headers: jar?.headers })
      jar?.take({ all: () => response.headers.getSetCookie() })
      return response.text()
    }

    const anonymous = client()
    for (const path of ['/note', '/report', '/service/note']) {
      await expect.poll(() => anonymous('GET', path, { id: 0 })).toBe(`0 on ${REPLICA}`)
    }
    return { browser: (jar = new Jar()) => client(jar), withoutCookies: anonymous }
  }

  const untilOnReplica = (page: () => Promise<string>) => expect.poll(page).toContain(REPLICA)

  test('a client without cookies sees the write of a service that names no user', async () => {
    const { withoutCookies: send } = await startSite({ serviceNamesUsers: false })
    const note = { id: newId(), user: 'ann' }
    await untilOnReplica(() => send('GET', '/note', note))

    await whilePaused(servers.cluster, async () => {
      await send('POST', '/service/note', note)
      expect(await send('GET', '/note', note)).toBe('1 on primary')
    })
  })

  test.each([
    ['with a store', {}],
    ['without a store', { config: { store: undefined } }],
    ['before a service that names no user', { serviceNamesUsers: false }],
  ])('a gateway that reads nothing lets its users return to the replica, %s', async (_, options) => {
    const site = await startSite(options)
    const jar = new Jar()
    const send = site.browser(jar)
    const note = { id: newId(), user: 'ann' }
    const isCertain = () => jar.tokens.length > 0 && jar.tokens.every(token => readToken(token)?.history.uncertain === false)
    await expect.poll(() => send('GET', '/service/note', note).then(isCertain)).toBe(true)
    await untilOnReplica(() => send('GET', '/service/note', note))

    await whilePaused(servers.cluster, async () => {
      await servers.cluster.query('primary', `INSERT INTO notes VALUES (${note.id})`)
      expect(await send('GET', '/service/note', note)).toBe(`0 on ${REPLICA}`)
    })
  })

  test("a gateway passes a service's answer on while the primary is silent", async () => {
    const { cluster } = servers
    // The poll outlasts the test, so a gateway that waits for it never answers.
    const config = { store: undefined, pollTimeoutMs: 8 * PATIENCE_MS }
    const site = await startSite({ config, afterRead: () => cluster.freeze('primary') })
    onTestFinished(() => cluster.thaw('primary'))

    expect(await site.browser()('GET', '/service/page', { user: 'ann' })).toBe('served')
  })

  test.each(['read-your-writes', 'monotonic-reads'])(
    "a teammate's write moves no read of another team, with %s",
    async guarantee => {
      const site = await startSite({ config: { guarantee } })
      const [teammate, twoTabs] = [site.browser(), site.browser()]
      for (const user of ['busy', 'quiet', 'busy', 'quiet']) await untilOnReplica(() => twoTabs('GET', '/note', { id: 0, user }))

      await whilePaused(servers.cluster, async () => {
        const id = newId()
        await teammate('POST', '/note', { id, user: 'busy' })
        expect(await twoTabs('GET', '/note', { id, user: 'busy' })).toBe('1 on primary')
        expect(await twoTabs('GET', '/note', { id, user: 'quiet' })).toBe(`0 on ${REPLICA}`)
      })
    },
  )

  test('after a logout or a change of user, a service and a read-only transaction leave a silent primary', async () => {
    const { cluster } = servers
    const site = await startSite({ config: DEFAULT_POLL_TIMEOUT })
    const [loggedOut, switched] = [site.browser(), site.browser()]
    await untilOnReplica(() => switched('GET', '/note', { id: 0, user: 'new' }))

    const id = newId()
    const pages = () =>
      Promise.all(
        ['/service/note', '/report'].flatMap(path => [
          loggedOut('GET', path, { id }),
          switched('GET', path, { id, user: 'new' }),
        ]),
      )

    await whilePaused(cluster, async () => {
      await switched('POST', '/note', { id, user: 'old' })
      await loggedOut('POST', '/logout', { id: newId() })
      // On a busy machine, a late poll makes the primary count as silent for a moment.
      await expect.poll(pages).toEqual(Array(4).fill('1 on primary'))

      await cluster.freeze('primary')
      try {
        expect(await pages()).toEqual(Array(4).fill(`0 on ${REPLICA}`))
      } finally {
        await cluster.thaw('primary')
      }
    })
  })
})
