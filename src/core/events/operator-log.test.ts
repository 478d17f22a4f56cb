import { fastify } from 'fastify'
import { afterEach, expect, test, vi } from 'vitest'
import { recordedLog } from '../../../test/core/recorded-log.ts'
import { type Logger, OperatorLog } from './operator-log.ts'

afterEach(() => vi.restoreAllMocks())

const emitted = () => vi.spyOn(process, 'emitWarning').mockImplementation(() => {})

test('without a logger, problems and their ends become warnings of Node, with different names', () => {
  const emitWarning = emitted()
  const log = new OperatorLog('shop', undefined)
  log.info('well again')
  log.warn('trouble')
  expect(emitWarning.mock.calls).toEqual([
    ['shop: well again', 'TidemarkRecovery'],
    ['shop: trouble', 'TidemarkWarning'],
  ])
})

test('console takes the lines as they are', () => {
  const written = [vi.spyOn(console, 'info'), vi.spyOn(console, 'warn')].map(each => each.mockImplementation(() => {}))
  const log = new OperatorLog(undefined, console)
  log.info('well again')
  log.warn('100 %s')
  expect(written.map(each => each.mock.calls)).toEqual([[['well again']], [['100 %s']]])
})

test('pino, as Fastify has it, takes them as messages', () => {
  const written: { readonly level: number; readonly msg: string }[] = []
  const app = fastify({ logger: { stream: { write: (line: string) => void written.push(JSON.parse(line)) } } })
  const logger: Logger = app.log
  const log = new OperatorLog('shop', logger)
  log.info('well again')
  log.warn('100 %s')
  expect(written.map(({ level, msg }) => [level, msg])).toEqual([
    [30, 'shop: well again'],
    [40, 'shop: 100 %s'],
  ])
})

test('when a logger throws or rejects, problems become warnings of Node', async () => {
  const emitWarning = emitted()
  const broken = () => {
    throw new Error('the disk is full')
  }
  const late = async () => broken()
  for (const logger of [{ info: broken, warn: broken }, { info: late, warn: late }, { warn: broken }]) {
    const log = new OperatorLog(undefined, logger)
    log.info('well again')
    log.warn('trouble')
  }
  // An unhandled rejection would fail this run.
  await new Promise(resolve => setImmediate(resolve))
  expect(emitWarning.mock.calls).toEqual(Array(3).fill(['trouble', 'TidemarkWarning']))
})

test('once logs the first line of each key, and builds no other', () => {
  const lines: string[] = []
  const log = recordedLog(lines)
  const logged = [log.once('a', 'first'), log.once('a', () => expect.unreachable()), log.once('b', () => 'second')]
  expect(logged).toEqual([true, false, true])
  expect(lines).toEqual(['first', 'second'])
})

test('a flood of one kind is bounded, and silences no other kind', () => {
  const lines: string[] = []
  const log = recordedLog(lines)
  for (let id = 0; id < 2_000; id++) log.once({ kind: 'route', subject: `${id % 1_000}` }, 'route')
  log.once({ kind: 'table', subject: '0' }, 'table')
  log.once('constant', 'constant')

  expect(lines).toEqual([...Array(100).fill('route'), 'table', 'constant'])
  expect(log.count('route')).toBe(100)
})

test('every logs a key again after its period, and a full kind then has room again', () => {
  let now = 0
  const log = recordedLog([], { now: () => now })
  const loggedAt = (time: number, ...subjects: string[]) => {
    now = time
    return subjects.filter(subject => log.every(100, { kind: 'route', subject, max: 2 }, subject))
  }

  expect(loggedAt(0, 'a', 'a')).toEqual(['a'])
  expect(loggedAt(99, 'a', 'b', 'c')).toEqual(['b'])
  expect(loggedAt(100, 'b', 'a', 'c')).toEqual(['a'])
  expect(loggedAt(199, 'a', 'c')).toEqual(['c'])
})

test('the log of a part names that part, and has keys of its own', () => {
  const lines: string[] = []
  const log = recordedLog(lines)
  const part = log.forPart('in shop, ')
  for (const each of [log, part, part]) each.once('slow', 'it is slow')
  expect(lines).toEqual(['it is slow', 'in shop, it is slow'])
})
