import { expect, onTestFinished, test } from 'vitest'
import { tidemark as onMysql } from '../../src/engines/mysql/index.ts'
import { tidemark as onPostgres } from '../../src/engines/postgres/index.ts'
import { memoryTokenStore } from '../../src/index.ts'
import { PUBLIC, Visitor } from '../http/visitor.ts'
import { configOf, NEVER_STUCK, until } from '../support/database.ts'
import { describeRule, newId, REPLICA } from './table/index.ts'

type Flow = (visitor: Visitor) => Promise<unknown>

const except = { PgBouncer: 'a pooler changes neither tokens nor floors' }

describeRule('the floor of a redirect, a change of user or a logout is no write', { except }, servers => {
  test('with cookies, the header and a token store', async () => {
    const { cluster, engine } = servers
    const tidemark = engine === 'mysql' ? onMysql : onPostgres
    const db = await tidemark(configOf(cluster, { ...NEVER_STUCK, store: memoryTokenStore(), lostWrites: 'error' }))
    onTestFinished(() => db.close())

    async function visit(visitor: Visitor, { method = 'GET', status = 200, headers = {}, options = {}, route = {} } = {}) {
      const { session, respond } = visitor.open(db, method, route)
      const result = await session.query('SELECT id FROM notes WHERE id > 0', [], options)
      respond(status, headers)
      return `${(result.rows ?? result[0]).length} on ${session.lastOutcome?.node}`
    }

    /** A POST as another user than that of the visitor's pages. Pages do not count its row, but those before it. */
    async function writeAs(user: string, visitor: Visitor, { logsOut = false } = {}) {
      const userOfPages = visitor.user
      visitor.user = user
      const { session, respond } = visitor.open(db, 'POST')
      visitor.user = userOfPages

      await session.query(`INSERT INTO notes VALUES (-${newId()})`)
      if (logsOut) session.end()
      respond(200)
    }

    const search: Flow = visitor => visit(visitor, { method: 'POST', status: 303 })
    const returnFromPayment: Flow = visitor => visit(visitor, { status: 303, route: { guarantee: 'latest' } })
    const switchTeam: Flow = visitor => writeAs('old team', visitor)
    const deleteAccount: Flow = visitor => writeAs('bob', visitor, { logsOut: true })

    const flows = new Map([[new Visitor({ user: 'ann' }), search]])
    for (const byHeader of [false, true]) {
      for (const flow of [search, returnFromPayment, deleteAccount]) flows.set(new Visitor({ byHeader }), flow)
      flows.set(new Visitor({ byHeader, user: 'new team' }), switchTeam)
    }

    const visitors = [...flows.keys()]
    const pages = (request = {}) => Promise.all(visitors.map(visitor => visit(visitor, request)))
    const runFlows = () => Promise.all([...flows].map(([visitor, flow]) => flow(visitor)))
    const all = (seen: string) => visitors.map(() => seen)
    const hasPrimary = () => db.status().some(({ role, usable }) => role === 'primary' && usable)

    await expect.poll(() => pages()).toEqual(all(`0 on ${REPLICA}`))
    await cluster.pause(REPLICA)
    await cluster.query('primary', 'INSERT INTO notes VALUES (1)')
    await runFlows()
    expect(await pages({ headers: PUBLIC })).toEqual(all('1 on primary'))
    expect(await visit(new Visitor())).toBe(`0 on ${REPLICA}`)

    // The floor stands still, although no response has brought a new token.
    await cluster.resume(REPLICA)
    await expect.poll(() => pages({ headers: PUBLIC })).toEqual(all(`1 on ${REPLICA}`))
    await cluster.pauseReceiver(REPLICA)
    await cluster.query('primary', 'INSERT INTO notes VALUES (2)')
    expect(await pages({ headers: PUBLIC })).toEqual(all(`1 on ${REPLICA}`))

    await runFlows()
    await pages({ options: { on: 'primary' } })
    expect(await pages()).toEqual(all('2 on primary'))
    await cluster.kill('primary')
    await until(() => !hasPrimary(), 'the outage is noticed')
    expect(await pages()).toEqual(all(`1 on ${REPLICA}`))

    await cluster.promote(REPLICA)
    await until(hasPrimary, 'the failover is noticed')
    expect(await pages()).toEqual(all(`1 on ${REPLICA}`))
  })
})
