import { describe, expect, test } from 'vitest'
import { checkLogins } from './refusals.js'

describe('the logins of the replica pool', () => {
  const primary = { id: 'db-1', user: 'app' }

  test('one user is accepted', () => {
    expect(() => checkLogins([primary, { id: 'db-2', user: 'app' }])).not.toThrow()
  })

  test('two users are refused by their names', () => {
    const servers = [primary, { id: 'db-2', user: 'app' }, { id: 'db-3', user: 'reader' }]
    expect(() => checkLogins(servers)).toThrow('db-1 has "app", and db-3 has "reader". Give all servers the same user')
  })

  test("an application's pool is refused", () => {
    expect(() => checkLogins([primary, { id: 'db-2', user: 'app', isGivenAsPool: true }])).toThrow('db-2 is given as a pool')
  })
})
