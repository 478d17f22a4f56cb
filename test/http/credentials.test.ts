/** A client with credentials and without a token begins uncertain. */
import { Hono } from 'hono'
import { expect, test } from 'vitest'
import { type ExchangeOptions, tokenExchange } from '../../src/http/exchange.ts'
import { readYourWrites } from '../../src/http/hono.ts'
import type { HeaderReader } from '../../src/http/protocol/headers.ts'
import { LOGINS, NO_LOGINS } from './credential-names.ts'
import { TestDatabase } from './fixtures.ts'

const db = new TestDatabase()
const counts = (headers: HeaderReader, query = '', options: ExchangeOptions = {}) =>
  tokenExchange(db, options)(headers, { method: 'GET', url: `/keys/token?${query}` }).session.history.uncertain
const header = (name: string) => new Headers({ [name]: 'a' })

test.each([
  [true, LOGINS],
  [false, NO_LOGINS],
])('names that are credentials: %s', async (expected, { headers, queries }) => {
  const hono = new Hono().use(readYourWrites(db)).get('/', c => c.json(db.current.history.uncertain))
  for (const name of headers) {
    expect(counts(header(name)), name).toBe(expected)
    expect(await (await hono.request('/', { headers: header(name) })).json(), name).toBe(expected)
  }
  for (const query of queries) {
    expect(counts(new Headers(), query), query).toBe(expected)
    expect(await (await hono.request(`/?${query}`)).json(), query).toBe(expected)
  }
})

test('the option credentials replaces the pattern, also in the query', () => {
  expect(counts(header('X-Shop'), '', { credentials: ['X-Shop'] })).toBe(true)
  expect(counts(header('PRIVATE-TOKEN'), 'key=a', { credentials: ['X-Shop'] })).toBe(false)
})

test("neither the tokens' own header nor HTTP/2's host is a credential", () => {
  expect(counts(header('Orders-Token'), '', { header: 'Orders-Token' })).toBe(false)
  expect(counts({ get: name => (name === ':authority' ? 'a' : null), keys: () => [':authority'] })).toBe(false)
})

test('headers that cannot list their names are checked for the usual ones', () => {
  expect(counts({ get: name => header('X-API-Key').get(name) })).toBe(true)
})
