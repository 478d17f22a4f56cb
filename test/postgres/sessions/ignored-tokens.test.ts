/** A token that `db.session()` ignores by a mistake of the program reaches the operator's log. No server is needed. */
import { expect, onTestFinished, test } from 'vitest'
import { Tidemark } from '../../../src/engines/postgres/index.ts'
import { tokenExchange } from '../../../src/http/exchange.ts'

function open(secret = 'a secret for tests only') {
  const lines: string[] = []
  const warn = (line: string) => void (line.startsWith('db.session()') && lines.push(line))
  const db = Tidemark.open({ guarantee: 'read-your-writes', primary: 'postgres://a@127.0.0.1:1/a', secret, logger: { warn } })
  onTestFinished(() => db.close())
  return { db, lines }
}

const foreignToken = () => open('another secret, just as long').db.session().token()

test.each<[string, (db: Tidemark) => unknown]>([
  ['options', () => ({ guarantee: 'latest' })],
  ['a job', db => ({ token: db.session().token() })],
  ['a list of jobs', db => [{ token: db.session().token() }]],
  ['a session', db => db.session()],
  ['a method that was not called', db => db.session().token],
])('%s in the place of a token: one line, and no error', (_, mistake) => {
  const { db, lines } = open()
  for (let round = 0; round < 3; round++) db.session(mistake(db) as never)
  expect(lines).toEqual([expect.stringMatching(/got (an object|a function) .* Options are the second argument/)])
})

test('no token, a good one and a damaged one cause no line', () => {
  const { db, lines } = open()
  const token = db.session().token()
  for (const tokens of [undefined, null, '', [], [undefined], token, [token], 'garbage']) db.session(tokens as never)
  expect(lines).toEqual([])
})

test('tokens of another secret cause one line, which does not show them', () => {
  const { db, lines } = open()
  const token = foreignToken()
  for (let round = 0; round < 3; round++) db.session(token)
  expect(lines).toEqual([expect.stringContaining('the same secret')])
  expect(lines[0]).not.toContain(token)
})

test("another database's token causes no line in the middleware, nor where reads need no token", () => {
  const { db, lines } = open()
  tokenExchange(db)(new Headers({ 'Tidemark-Token': foreignToken() }))
  db.session(foreignToken(), { guarantee: 'latest' })
  expect(db.stats().tokens.rejected).toMatchObject({ 'unknown-key': 2 })
  expect(lines).toEqual([])
})
