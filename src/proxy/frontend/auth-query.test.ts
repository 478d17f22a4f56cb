import { expect, onTestFinished, test, vi } from 'vitest'
import { AuthQuery } from './auth-query.ts'

const NEVER = new AbortController().signal

function counted() {
  const lookups: string[] = []
  const query = new AuthQuery(
    async user => (lookups.push(user) > 0 && user === 'ann' ? 'secret' : undefined),
    () => {},
  )
  return { lookups, query }
}

test.each(['ann', 'nobody'])('logins of %s that arrive together share a look-up, and a later one has its own', async user => {
  const { lookups, query } = counted()
  await Promise.all(Array.from({ length: 50 }, () => query.secretOf(user, 'here', NEVER)))
  await query.secretOf(user, 'here', NEVER)
  expect(lookups).toEqual([user, user])
})

test('an address that keeps failing causes ten look-ups a second, and shuts nobody out', async () => {
  let now = performance.now()
  const clock = vi.spyOn(performance, 'now').mockImplementation(() => (now += 0.001))
  onTestFinished(() => clock.mockRestore())
  const { lookups, query } = counted()
  await query.secretOf('ann', 'there', NEVER)
  for (let guess = 0; guess < 1_000; guess++) {
    await query.secretOf(`user ${guess}`, 'there', NEVER)
    query.noteFailure('there')
  }
  expect(await query.secretOf('ann', 'there', NEVER)).toBe('secret')
  expect(lookups).toHaveLength(11)
  await query.secretOf('bob', 'here', NEVER)
  expect(lookups.at(-1)).toBe('bob')
})
