/** `test/examples/stacks` runs the extension in the real Prisma. */
import { AsyncLocalStorage } from 'node:async_hooks'
import { expect, test } from 'vitest'
import { readYourWrites } from './prisma.ts'

/** Collects operations until the next tick, as Prisma does. */
function batchingByTick() {
  const ticks: string[][] = []
  let waiting: string[] = []
  const query = async (name: string) => {
    if (waiting.push(name) > 1) return
    process.nextTick(() => {
      ticks.push(waiting)
      waiting = []
    })
  }
  return { ticks, query }
}

test('operations of one session still share a tick, and those of different sessions never do', async () => {
  const scope = new AsyncLocalStorage<object | undefined>()
  const extension = readYourWrites({
    get currentSession() {
      return scope.getStore()
    },
  })
  const { ticks, query } = batchingByTick()
  const [ada, bob] = [{}, {}]
  const send = (session: object | undefined, args: string) =>
    scope.run(session, () => extension.query.$allOperations({ args, query }))
  await Promise.all([send(ada, 'ada 1'), send(bob, 'bob'), send(undefined, 'job'), send(ada, 'ada 2')])
  await expect.poll(() => ticks).toEqual([['ada 1', 'ada 2'], ['bob'], ['job']])
  scope.disable()
})

test('operations share a tick only within one call of withOptions', async () => {
  const session: { optionsCall?: object } = {}
  const extension = readYourWrites({ currentSession: session })
  const { ticks, query } = batchingByTick()
  const send = (optionsCall: object | undefined, args: string) => {
    session.optionsCall = optionsCall
    return extension.query.$allOperations({ args, query })
  }

  const [feed, album] = [{}, {}]
  await Promise.all([send(feed, 'feed 1'), send(undefined, 'plain'), send(album, 'album'), send(feed, 'feed 2')])
  await new Promise(resolve => setImmediate(resolve))
  expect(ticks).toEqual([['feed 1', 'feed 2'], ['plain'], ['album']])
})

test('background work shares no tick with other work that has no session', async () => {
  const db = { currentSession: undefined, isInBackground: false }
  const extension = readYourWrites(db)
  const { ticks, query } = batchingByTick()
  const send = (isInBackground: boolean, args: string) => {
    db.isInBackground = isInBackground
    return extension.query.$allOperations({ args, query })
  }

  await Promise.all([send(false, 'job'), send(true, 'login 1'), send(true, 'login 2')])
  await expect.poll(() => ticks).toEqual([['job'], ['login 1', 'login 2']])
})

test('anything but a database is an error that says what was expected', () => {
  for (const wrong of [undefined, {}, Promise.resolve()]) {
    expect(() => readYourWrites(wrong as never)).toThrow('needs the database that tidemark() resolves to')
  }
})
