import { expect, onTestFinished, test } from 'vitest'
import { tidemark as onMysql } from '../../src/engines/mysql/index.js'
import { tidemark as onPostgres } from '../../src/engines/postgres/index.js'
import { memoryTokenStore } from '../../src/index.js'
import { PUBLIC, Visitor } from '../http/visitor.js'
import { configOf, NEVER_STUCK, until } from '../support/database.js'
import { describeRule, REPLICA } from './table/index.js'

const except = { PgBouncer: 'a pooler changes neither tokens nor floors' }

describeRule('a redirect passes on what it has read, and is no write', { except }, servers => {
  test('with cookies, the header and a token store', async () => {
    const { cluster, engine } = servers
    const tidemark = engine === 'mysql' ? onMysql : onPostgres
    const db = await tidemark(configOf(cluster, { ...NEVER_STUCK, store: memoryTokenStore(), lostWrites: 'error' }))
    onTestFinished(() => db.close())

    async function visit(visitor: Visitor, { method = 'GET', status = 200, headers = {}, options = {} } = {}) {
      const { session, respond } = visitor.open(db, method)
      const result = await session.query('SELECT id FROM notes', [], options)
      respond(status, headers)
      return `${(result.rows ?? result[0]).length} on ${session.lastOutcome?.node}`
    }

    const visitors = [new Visitor(), new Visitor({ byHeader: true }), new Visitor({ user: 'ann' })]
    const pages = (request = {}) => Promise.all(visitors.map(visitor => visit(visitor, request)))
    const search = () => pages({ method: 'POST', status: 303 })
    const all = (seen: string) => visitors.map(() => seen)
    const hasPrimary = () => db.status().some(({ role, usable }) => role === 'primary' && usable)

    await expect.poll(() => pages()).toEqual(all(`0 on ${REPLICA}`))
    await cluster.pause(REPLICA)
    await cluster.query('primary', 'INSERT INTO notes VALUES (1)')
    await search()
    expect(await pages({ headers: PUBLIC })).toEqual(all('1 on primary'))
    expect(await visit(new Visitor())).toBe(`0 on ${REPLICA}`)

    // The floor stands still, although no response has brought a new token.
    await cluster.resume(REPLICA)
    await expect.poll(() => pages({ headers: PUBLIC })).toEqual(all(`1 on ${REPLICA}`))
    await cluster.pauseReceiver(REPLICA)
    await cluster.query('primary', 'INSERT INTO notes VALUES (2)')
    expect(await pages({ headers: PUBLIC })).toEqual(all(`1 on ${REPLICA}`))

    await search()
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
