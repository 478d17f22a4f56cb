import * as fc from 'fast-check'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { openCommandLineTarget } from '../../proof/fuzz/command-line-target.ts'
import { type EntryPoint, openConfigurationTarget } from '../../proof/fuzz/configuration-target.ts'
import { SECRETS } from '../../proof/fuzz/forged-tokens.ts'
import { fuzz, replayCommand } from '../../proof/fuzz/fuzz.ts'
import { historyTarget } from '../../proof/fuzz/history-target.ts'
import { FuzzDatabase, httpTarget } from '../../proof/fuzz/http-target.ts'
import { openNodeTarget } from '../../proof/fuzz/node-target.ts'
import { type Failure, runBatch } from '../../proof/fuzz/run-batch.ts'
import { catchUncaught } from '../../proof/fuzz/run-case.ts'
import { Observer } from '../../proof/fuzz/sql/observer.ts'
import { SCHEMA } from '../../proof/fuzz/sql/schema.ts'
import { type Classify, openSqlTarget } from '../../proof/fuzz/sql/sql-target.ts'
import { Tally, type Target } from '../../proof/fuzz/target.ts'
import { tokenTarget } from '../../proof/fuzz/token-target.ts'
import { wireTarget } from '../../proof/fuzz/wire-target.ts'
import { ConfigurationError } from '../../src/core/support/errors.ts'
import { VirtualClock } from '../../src/core/time/virtual-clock.ts'
import { TokenCodec } from '../../src/modes/sessions/token/codec.ts'
import { readLayout, type TokenContent, TokenRejectedError } from '../../src/modes/sessions/token/layout.ts'
import { MessageReader } from '../../src/proxy/wire/index.ts'
import { type Cluster, checkHistory, startCluster } from '../../src/testing/index.ts'

// Each target finds no error in the library. It must also find the error in a version that is broken on purpose, because otherwise
// the first result would prove nothing.

const SLICE_MS = 1_000

let release: () => void
beforeAll(() => {
  release = catchUncaught()
})
afterAll(() => release())

/** The first failure of a few seeds. */
async function failureOf<Case>(target: Target<Case>): Promise<Failure | undefined> {
  // The machine may be slow, so only the expected failure ends the search.
  for (let seed = 1; seed <= 60; seed++) {
    const { failure } = await runBatch(target, { seed, timeLimitMs: SLICE_MS })
    if (failure !== undefined) return failure
  }
  return undefined
}

/** The same for a target that must be closed. */
async function failureOfOpened<Case>(opening: Promise<Target<Case>>): Promise<Failure | undefined> {
  const target = await opening
  return failureOf(target).finally(target.close)
}

/** Believes whatever can be read. */
class UnsignedCodec extends TokenCodec {
  override open(token: string): TokenContent {
    if (typeof token !== 'string') return super.open(token)
    return readLayout(Buffer.from(token, 'base64url'))
  }
}

/** Takes one user's token from another. */
class UnboundCodec extends TokenCodec {
  override open(token: string, options = {}): TokenContent {
    try {
      return super.open(token, options)
    } catch (error) {
      if (error instanceof TokenRejectedError && error.reason === 'other-user') return readLayout(Buffer.from(token, 'base64url'))
      throw error
    }
  }
}

const unsigned = () => new UnsignedCodec({ secret: SECRETS, clock: new VirtualClock() })

describe('nothing is found in', () => {
  test.each([
    ['tokens', () => tokenTarget(), ['accepted, rightly', 'bad-signature', 'other-user', 'from-the-future', 'reads by replica']],
    ['http', () => httpTarget(), ['something believed', 'nothing believed', 'an answer']],
    ['node', () => openNodeTarget(), ['status 200', 'status 400']],
    ['histories', () => historyTarget(), ['refused', 'reports: violations', 'reports: nothing wrong']],
    ['configuration', () => openConfigurationTarget(), ['tidemark: refused', 'wait: works', 'wait: refused']],
    ['command-line', () => openCommandLineTarget(), ['exit 0', 'exit 2']],
    ['wire', () => wireTarget(), ['stream read', 'stream refused', 'message refused', 'opening read', 'opening refused']],
  ] as const)('%s', async (_, open, reached) => {
    const target: Target = await open()
    try {
      expect((await runBatch(target, { seed: 4, timeLimitMs: 2 * SLICE_MS, reaches: reached })).failure).toBeUndefined()
      expect(Object.keys(target.seen.counts)).toEqual(expect.arrayContaining([...reached]))
    } finally {
      await target.close()
    }
  })
})

test('a database that is closed because no server answers leaves no timer behind', async () => {
  const target = await openConfigurationTarget()
  onTestFinished(target.close)
  for (const options of [{}, { nodes: undefined, primary: '' }]) {
    expect(await target.check({ entryPoint: 'tidemark, with good nodes', options })).toBeUndefined()
  }
  expect(target.seen.counts).toEqual({ 'tidemark, with good nodes: refused': 2 })
})

describe('what is broken is found:', () => {
  test('a codec that does not check signatures', async () => {
    expect(await failureOf(tokenTarget({ createCodec: options => new UnsignedCodec(options) }))).toMatchObject({
      kind: 'accepted',
    })
  })

  test('a codec that does not check the user of a token', async () => {
    expect(await failureOf(tokenTarget({ createCodec: options => new UnboundCodec(options) }))).toMatchObject({
      kind: 'accepted',
    })
  })

  test('the same behind the exchange, and behind a server', async () => {
    expect(await failureOf(httpTarget({ db: new FuzzDatabase(unsigned()) }))).toBeDefined()
    expect(await failureOfOpened(openNodeTarget({ db: new FuzzDatabase(unsigned()) }))).toBeDefined()
  })

  test('a reader of messages that forgets the start of one when its rest arrives', async () => {
    class Reader extends MessageReader {
      override push(chunk: Buffer): void {
        this.rest()
        super.push(chunk)
      }
    }
    expect(await failureOf(wireTarget({ Reader }))).toMatchObject({ kind: 'accepted' })
  })

  test('a checker that trusts its input', async () => {
    const trusting = async (records: Parameters<typeof checkHistory>[0]) => {
      for await (const record of records) if (record.type === 'op') record.reads!.at(0)
      return checkHistory([])
    }
    expect(await failureOf(historyTarget({ check: trusting }))).toMatchObject({
      kind: 'crash',
      message: expect.stringContaining('TypeError'),
    })
  })

  test.each<[string, RegExp, EntryPoint['use']]>([
    ['goes by a TypeError', /TypeError/, ({ n }) => (n as string).length],
    [
      'says nothing',
      /is too short/,
      () => {
        throw new ConfigurationError('bad')
      },
    ],
    ['leaves a timer behind', /1 timers behind/, (_, clock) => void clock.setTimer(() => {}, 60_000)],
  ])('an entry point that %s', async (_, message, use) => {
    const failure = await failureOfOpened(
      openConfigurationTarget({ broken: { options: { n: fc.constantFrom(null, 'x') }, use } }),
    )
    expect(failure).toMatchObject({ kind: 'crash', message: expect.stringMatching(message) })
  })

  test.each([
    [
      'throws',
      async () => {
        throw new Error('deep inside')
      },
    ],
    ['ends with a code of its own', async () => 3],
    ['says nothing', async () => 2],
  ])('a command line that %s', async (_, run) => {
    expect(await failureOfOpened(openCommandLineTarget({ run }))).toMatchObject({ kind: 'crash' })
  })

  test('an entry point with an unhandled rejection', async () => {
    // The runner's own listener would fail the run for what is meant to happen here.
    const others = process.listeners('unhandledRejection').filter(each => each.name !== 'note')
    for (const each of others) process.off('unhandledRejection', each)
    try {
      const use = () => void Promise.reject(new Error('late'))
      const failure = await failureOfOpened(openConfigurationTarget({ broken: { options: {}, use } }))
      expect(failure).toMatchObject({ kind: 'crash', message: expect.stringContaining('uncaught: Error: late') })
    } finally {
      for (const each of others) process.on('unhandledRejection', each)
    }
  })

  test('what hangs, and what is slow', async () => {
    const base = { name: 'slow', cases: fc.constant(0), seen: new Tally(), close: async () => {} }
    const hangs = { ...base, deadlineMs: 20, check: () => new Promise<undefined>(() => {}) }
    expect(await failureOf(hangs)).toMatchObject({ kind: 'wait', message: expect.stringContaining('is still running') })
    const burns = () => {
      for (const until = process.cpuUsage().user + 5_000; process.cpuUsage().user < until;);
      return undefined
    }
    expect(await failureOf({ ...base, deadlineMs: 5_000, cpuBoundMs: 2, check: burns })).toMatchObject({
      kind: 'wait',
      message: expect.stringContaining('processor time'),
    })
  })
})

test('a failure is shrunk, and its command repeats it', async () => {
  const base = { name: 'digits', seen: new Tally(), deadlineMs: 1_000, close: async () => {} }
  const target: Target<number> = {
    ...base,
    cases: fc.nat({ max: 10_000 }),
    check: n => (n > 1_234 ? { kind: 'accepted', message: `took ${n}` } : undefined),
  }
  const { failure } = await runBatch(target, { seed: 7, timeLimitMs: SLICE_MS })
  expect(failure).toMatchObject({ input: '1235', message: 'took 1235' })
  expect(replayCommand(failure!)).toBe(`npm run fuzz -- --target digits --seed 7 --path ${failure!.path}`)
  const options = {
    sources: [
      { name: 'digits', open: async () => target },
      { name: 'none', open: async () => undefined },
    ],
    seconds: 1,
  }
  const unwatched = { signal: new AbortController().signal, onProgress: () => {} }
  const report = await fuzz({ ...options, ...unwatched, seed: failure!.seed, path: failure!.path })
  expect(report).toMatchObject({ cases: 1, accepted: 1, crashes: 0, waits: 0, skipped: ['none'] })
  expect(report.failures).toEqual([failure])
})

describe('statements', () => {
  let cluster: Cluster
  beforeAll(async () => {
    cluster = await startCluster({ replicas: 0, settings: { autovacuum: 'off' } })
    await cluster.query('primary', SCHEMA.replaceAll(/create temporary table.*/g, ''))
  })
  afterAll(() => cluster?.close())

  test('the observer sees everything that a statement leaves behind, and nothing after a read', async () => {
    const observer = await Observer.ofPrimary(cluster.url('primary'))
    const changesOf = async (text: string) => {
      const { answer, changes } = await observer.run(text, 'postgres')
      expect(answer.code, `${text}: ${answer.message}`).toBeUndefined()
      return changes.join('\n')
    }
    try {
      for (const [text, expected] of [
        ["select nextval('app.counter')", /app\.counter/],
        ["select setval('app.counter', 7)", /app\.counter/],
        ['with x as (insert into app.holders values (1) returning n) select * from x', /app\.holders/],
        ['update users set name = name where id = 1', /next transaction id/],
        ['select * from users for share', /locks: .*RowShareLock/],
        ['select pg_advisory_lock(1)', /advisory locks/],
        ['select pg_advisory_xact_lock(1)', /locks: .*advisory/],
        ["select set_config('work_mem', '1MB', false)", /settings/],
        ["select set_config('fuzz.setting', 'x', false)", /a setting of one's own/],
        ['set work_mem = 100', /settings/],
        ['prepare fuzzed as select 1', /prepared statements/],
        ['declare c cursor with hold for select 1', /cursors/],
        ['listen fuzz', /channels/],
        ['notify fuzz', /next transaction id/],
        ['create temp table fuzzed (id int)', /temporary schema/],
        ['select lo_create(0)', /next transaction id/],
        ['select txid_current()', /transaction id/],
        ['select * from app.lock_view', /advisory locks/],
        ['select app.writes(1)', /app\.orders/],
      ] as const) {
        expect(await changesOf(text), text).toMatch(expected)
      }
      for (const text of [
        'select * from users',
        'explain analyze select 1',
        "select set_config('fuzz.setting', 'x', true)",
        'copy users to stdout',
        'select initials(u) from users u',
      ]) {
        expect(await changesOf(text), text).toBe('')
      }
    } finally {
      await observer.close()
    }
  })

  test('the classifier takes no write for a read, and the errors of a broken classifier are found', {
    timeout: 180_000,
  }, async () => {
    let broken: ((text: string) => boolean) | undefined
    const target = (await openSqlTarget({ override: (classify: Classify) => text => classify(text) || broken?.(text) === true }))!
    try {
      expect(
        (await runBatch(target, { seed: 1, timeLimitMs: 2 * SLICE_MS, reaches: ['reads', 'no read'] })).failure,
      ).toBeUndefined()
      expect(Object.keys(target.seen.counts)).toEqual(expect.arrayContaining(['reads', 'no read']))
      broken = text => /^with/i.test(text)
      expect(await failureOf(target)).toMatchObject({ kind: 'accepted' })
      broken = text => /^select [^;]*\(/i.test(text)
      expect(await failureOf(target)).toMatchObject({ kind: 'accepted' })
    } finally {
      await target.close()
    }
  })
})
