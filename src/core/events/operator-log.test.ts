import { fastify } from 'fastify'
import { afterEach, expect, test, vi } from 'vitest'
import { type Logger, OperatorLog } from './operator-log.js'

afterEach(() => vi.restoreAllMocks())

const emitted = () => vi.spyOn(process, 'emitWarning').mockImplementation(() => {})

test('without a logger, problems become warnings of Node, and good news is dropped', () => {
  const emitWarning = emitted()
  const log = new OperatorLog('shop', undefined)
  log.info('well again')
  log.warn('trouble')
  expect(emitWarning.mock.calls).toEqual([['shop: trouble', 'TidemarkWarning']])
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
