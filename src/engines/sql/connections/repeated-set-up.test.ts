/** When a replay may take the place of the listeners. `test/orm/hooks/habits.ts` runs both on real servers. */
import { AsyncLocalStorage, AsyncResource } from 'node:async_hooks'
import { expect, onTestFinished, test, vi } from 'vitest'
import { systemClock } from '../../../core/time/clock.ts'
import { asPoolWork, noteRelease, repeatSetUp } from './repeated-set-up.ts'

class Connection {
  readonly sent: unknown[] = []
  error: Error | undefined

  query(text: string, values?: unknown, callback?: (error?: Error) => void): void {
    this.sent.push(values === undefined ? text : [text, values])
    callback?.(this.error)
  }
}

/** A connection whose listener runs `setUp`, and has been called for a user's reset and for one of its own work. */
async function afterTwoCalls(setUp: (connection: Connection) => void) {
  let now = 0
  const clock = vi.spyOn(systemClock, 'now').mockImplementation(() => now)
  onTestFinished(() => clock.mockRestore())

  const connection = new Connection()
  const once = vi.fn()
  const classify = (text: string) => ({ statement: { dataAccess: text.startsWith('SET') ? 'none' : 'may-write' } })
  const statements = { classify, executor: { log: { once } } } as never
  let inListener = (work: () => void) => work()
  const listener = vi.fn(async () => {
    inListener = AsyncResource.bind((work: () => void) => work())
    setUp(connection)
  })

  /** Resolves to the statements that followed the reset. */
  async function resetAfter(release: () => void): Promise<unknown[]> {
    release()
    connection.sent.length = 0
    await repeatSetUp(connection, listener)
    return connection.sent
  }
  const work = () => {
    connection.query('SET tenant = bob')
    noteRelease(connection)
  }
  const afterWork = () => resetAfter(() => inListener(() => asPoolWork(statements, work)))
  const afterUser = () => resetAfter(() => noteRelease(connection))

  await afterUser()
  await afterWork()
  listener.mockClear()
  const sendLate = (text: string) => inListener(() => connection.query(text))
  return { connection, listener, once, afterWork, afterUser, sendLate, pass: (ms: number) => (now += ms) }
}

test("the listener's own work is followed by a replay of its setup alone, and a user's by a call", async () => {
  const values = ['shop']
  const { listener, once, afterWork, afterUser } = await afterTwoCalls(connection => connection.query('SET name = ?', values))
  values[0] = 'ann'

  for (const _ of [1, 2]) expect(await afterWork()).toEqual([['SET name = ?', ['shop']]])
  expect(listener).not.toHaveBeenCalled()

  await afterUser()
  expect(listener).toHaveBeenCalledOnce()
  expect(once).not.toHaveBeenCalled()
})

test.for([
  ['a write', 'INSERT INTO logins VALUES (1)', undefined],
  ['a setting of the server', 'SET GLOBAL max_connections = 500', undefined],
  ['a value that can change', 'SET tenant = ?', [{ tenant: 'ann' }]],
] as const)('%s is not replayed, and the loop is logged', async ([, text, values]) => {
  const { listener, once, afterWork } = await afterTwoCalls(connection => connection.query(text, values))

  await afterWork()

  expect(listener).toHaveBeenCalledOnce()
  expect(once).toHaveBeenCalledWith('set-up-loop', expect.stringContaining('runs in a loop'))
})

const REFUSAL = Object.assign(new Error('no such role'), { severity: 'ERROR' })

test.for([
  ['refuses a statement', undefined, REFUSAL, 'no such role'],
  ['accepts a refused statement', REFUSAL, undefined, 'no longer fails'],
  ['breaks the connection', REFUSAL, new Error('terminated'), 'terminated'],
] as const)('a replay fails if the server now %s', async ([, before, now, message]) => {
  const { connection, afterWork } = await afterTwoCalls(connection => {
    connection.error = before
    connection.query('SET ROLE reader', undefined, () => {})
  })
  expect(await afterWork()).toEqual(['SET ROLE reader'])

  connection.error = now

  await expect(afterWork()).rejects.toThrow(message)
})

test('a listener that has sent a statement late is called again', async () => {
  const { listener, afterWork, sendLate } = await afterTwoCalls(() => {})

  sendLate('SET ROLE reader')
  await afterWork()

  expect(listener).toHaveBeenCalledOnce()
})

test("a later job of the listener does not restore an earlier user's value", async () => {
  let tenant = 'ann'
  const { afterWork, pass } = await afterTwoCalls(connection => connection.query(`SET tenant = ${tenant}`))

  tenant = 'nobody'
  pass(1_000)

  expect(await afterWork()).toEqual(['SET tenant = nobody'])
})

test('a listener does not see the async context of the user who resets a connection', async () => {
  const user = new AsyncLocalStorage<string>()
  const { afterUser } = await afterTwoCalls(connection => connection.query(`SET tenant = ${user.getStore() ?? 'nobody'}`))

  expect(await user.run('ann', afterUser)).toEqual(['SET tenant = nobody'])
})
