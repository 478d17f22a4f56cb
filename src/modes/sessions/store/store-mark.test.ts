import { expect, test } from 'vitest'
import { Position } from '../../../core/position/position.ts'
import { VirtualClock } from '../../../core/time/virtual-clock.ts'
import { Session } from '../session/session.ts'
import { TokenCodec } from '../token/codec.ts'
import { UNRECORDED } from './mark-writer.ts'
import { MARK_MS, type MarkRow, UNAVAILABLE } from './store-mark.ts'
import { StoredPositions } from './stored-positions.ts'
import { memoryTokenStore, type TokenStore } from './token-store.ts'

const at = (offset: number) => Position.at('a', BigInt(offset))
const down = () => Promise.reject(new Error('down'))

/** One process whose store is down, on virtual time. `marks` has the times at which it has set the mark. */
function bench() {
  const clock = new VirtualClock()
  const lines: string[] = []
  const marks: number[] = []
  const log = { warn: (line: string) => void lines.push(line), info: (line: string) => void lines.push(line) }
  const store: TokenStore = { get: down, raise: down }
  const row: MarkRow = {
    processName: 'this process',
    async prepare() {},
    set: async () => void marks.push(clock.now()),
    read: async () => ({ version: '1', isOver: true, writer: '', floor: undefined }),
    async saveFloor() {},
  }
  const cluster = { primary: undefined, timeline: 'a', writable: true, isWritten: (timeline: string) => timeline === 'a' }
  const mark = { row, clock, cluster, log, latestPosition: async () => at(9) }
  const stored = new StoredPositions(store, clock, 100, { log, mark })

  /** For how long a write is held. */
  async function write(): Promise<number> {
    const begun = clock.now()
    const held = stored.raise('ann', at(1)).then(() => clock.now() - begun)
    await clock.advance(2 * MARK_MS)
    return held
  }
  return { clock, lines, marks, store, row, cluster, stored, write }
}

test('only the first unstored write waits, and the renewals end when the store works again', async () => {
  const { clock, store, write } = bench()
  expect(await write()).toBe(1_050)
  expect(await write()).toBe(0)

  Object.assign(store, memoryTokenStore())
  await clock.advance(1_000)
  expect(clock.pendingTimers).toBe(0)
})

test('a process that has stopped writing lets the mark end, and its next write waits again', async () => {
  const { clock, write } = bench()
  await write()
  await clock.advance(70_000)
  expect(await write()).toBe(1_050)
})

test('a mark on the former primary covers no write on the new one', async () => {
  const { cluster, write } = bench()
  await write()
  cluster.timeline = 'b'
  expect(await write()).toBe(1_050)
})

test('a position that only a read has learned sets no mark', async () => {
  const { clock, marks, stored } = bench()
  await stored.settle('ann', at(1), Position.zero)
  await clock.advance(5_000)
  expect(marks).toEqual([])
})

test('without the table no write is held', async () => {
  const { row, write } = bench()
  row.set = async () => UNAVAILABLE
  expect(await write()).toBe(0)
})

test('without the store and the primary, a write is acknowledged and logged, and the mark follows later', async () => {
  const { clock, lines, marks, row, write } = bench()
  const { set } = row
  row.set = down
  expect(await write()).toBe(5_000)
  expect(lines).toContain(UNRECORDED)

  await clock.advance(120_000)
  row.set = set
  await clock.advance(1_000)
  expect(marks).toHaveLength(1)
})

test.each([
  ['of this timeline is used', at(5), at(5)],
  ['of another timeline is replaced', Position.at('b', 5n), at(9)],
])('a saved floor %s', async (_, floor, expected) => {
  const { row, stored } = bench()
  row.read = async () => ({ version: '1', isOver: true, writer: '', floor })
  expect(await stored.floor()).toEqual(expected)
})

test('a process that may only read the table takes its own floor when a crash has removed the row', async () => {
  const { row, stored } = bench()
  row.read = async () => undefined
  row.set = async () => UNAVAILABLE
  expect(await stored.floor()).toEqual(at(9))
})

test('a row that keeps vanishing is logged, but a single failover is not', async () => {
  const { clock, lines, row, stored } = bench()
  row.read = async () => undefined
  async function readMark(times: number): Promise<void> {
    for (let i = 0; i < times; i++) await Promise.all([stored.floor(), clock.advance(1_500)])
  }

  await readMark(3)
  expect(lines).toEqual([])

  await readMark(20)
  expect(lines).toEqual([expect.stringContaining('keeps being reset')])
})

test('a failing store is logged at once, once, and again when it works', async () => {
  const { clock, lines, store, stored, write } = bench()
  await stored.get('ann')
  expect(lines).toEqual(['the token store is failing, so the primary may serve more reads. Reason: down'])

  await write()
  Object.assign(store, memoryTokenStore())
  await clock.advance(11_000)
  await stored.get('ann')
  expect(lines.slice(1)).toEqual(['the token store works again'])
})

test('slow lookups are logged only if they recur', async () => {
  const { clock, lines, store, stored } = bench()
  store.get = () => new Promise(() => {})
  await Promise.all([stored.get('ann'), stored.get('bob'), clock.advance(2_000)])
  expect(lines).toEqual([])

  await Promise.all([stored.get('ann'), clock.advance(100)])
  expect(lines).toHaveLength(1)
})

function sessionsWithWorkingStore() {
  const { clock, store, stored } = bench()
  Object.assign(store, memoryTokenStore())
  return { store, context: { clock, stored, codec: new TokenCodec({ secret: 'a secret for tests only', clock }) } }
}

test("the floor reaches a job's token, but a client's only if it may hide a write", async () => {
  const { store, context } = sessionsWithWorkingStore()
  const writesIn = (token: string) => new Session(context, token, {}).history.writes
  await store.raise('ann', at(1))
  const session = new Session(context, undefined, { user: 'ann' })
  await session.startLookup()

  expect(writesIn(session.token())).toEqual(at(9))
  expect(writesIn(session.clientTokens.forClient())).toEqual(at(1))

  await session.wrote(at(5))
  expect(writesIn(session.clientTokens.forClient())).toEqual(at(9))
})

test("a fork's writes are stored for the user whom its origin identifies", async () => {
  const { store, context } = sessionsWithWorkingStore()
  const origin = new Session(context, undefined, {})
  const fork = new Session(context, undefined, {}, origin)

  await fork.wrote(at(1))
  await origin.identify('ann')
  expect(await store.get('ann')).toEqual(at(1))

  await fork.wrote(at(2))
  expect(await store.get('ann')).toEqual(at(2))
})
