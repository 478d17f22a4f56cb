/**
 * Runs `examples/stacks` against the real frameworks: two processes, and two replicas that are 300 ms behind. Each
 * program runs with sessions, with `latest` and no glue, and as a control that misses.
 */
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { testGuideSockets } from '../../docs/two-pools/sockets.ts'
import { whilePaused } from '../../support/replicas.ts'
import { Browser } from '../browser.ts'
import { INSTALL_TIMEOUT_MS, type InstalledExample, installExample } from '../install-example.ts'
import { answerOf, type Connect, load, overHttp, overSocketIo, overTrpc, overWs } from './clients.ts'
import { testMcp } from './mcp.ts'
import { testMysqlOrms } from './mysql-orms.ts'
import { testPostgraphile } from './postgraphile.ts'
import { testPrismaOptions } from './prisma-options.ts'
import { testPrismaReplicas } from './prisma-replicas.ts'
import { build, glueOf, PROGRAMS, type Program, type Reads, Running, type Variant } from './programs.ts'
import { testRecipes } from './recipes.ts'
import { testSocketSessions } from './socket-sessions.ts'

const REPLICAS = ['replica-1', 'replica-2']
const AUTHORS = 10
const ROUNDS = 4
const SLOW = { timeout: 120_000 }

let example: InstalledExample
let cluster: Cluster
/** A photo that every server has. */
const OLD_PHOTO = 1

beforeAll(async () => {
  example = await installExample('stacks')
  await build(example)
  cluster = await startCluster({ replicas: REPLICAS.length })
  await cluster.query('primary', 'create table photos (id serial primary key, author text not null, caption text not null)')
  await cluster.query('primary', "insert into photos (author, caption) values ('grace', 'The harbour at seven')")
  await cluster.caughtUp()
  for (const replica of REPLICAS) await cluster.lag(replica, 300)
}, INSTALL_TIMEOUT_MS)
afterAll(() => Promise.all([cluster?.close(), example?.remove()]))

type Pair = readonly [Running, Running]
/** Lets all authors write through one process and read through the other. Returns for each write whether it was seen. */
type Play = (processes: Pair, authors: readonly Browser[]) => Promise<boolean[]>

interface Stack {
  readonly name: string
  readonly program: Program
  readonly env?: NodeJS.ProcessEnv
  readonly play: Play
  /** How to read outside the play, with a response that can bring a token. Default: plain HTTP. */
  readonly read?: Connect
}

const streamed = overTrpc('httpBatchStreamLink')
const STACKS: readonly Stack[] = [
  { name: 'Prisma, findUnique', program: 'prisma', play: readTogether },
  { name: 'Prisma, $transaction', program: 'prisma', play: deleteTogether },
  { name: 'NestJS, Socket.IO gateway', program: 'nest', play: writeThenRead(overSocketIo, overHttp) },
  { name: 'NestJS, ws gateway', program: 'nest', env: { SOCKETS: 'ws' }, play: writeThenRead(overWs, overHttp) },
  { name: 'NestJS, PrismaService', program: 'nest-prisma', play: readTogether },
  { name: 'NestJS, TypeOrmModule', program: 'nest-typeorm', play: writeThenRead(overHttp, overHttp) },
  { name: 'tRPC, httpBatchStreamLink', program: 'trpc', play: writeThenRead(streamed, streamed), read: overTrpc('httpLink') },
  { name: 'WebSocket, then HTTP', program: 'websocket', play: writeThenRead(overWs, overHttp) },
  { name: 'LISTEN handler', program: 'listen', play: readInListener },
]

test.each(PROGRAMS)('%s has at most five lines of glue, imports included', async program => {
  const { length } = await glueOf(example, program)
  expect(length).toBeGreaterThan(0)
  expect(length).toBeLessThanOrEqual(5)
})

describe.each(STACKS)('$name', stack => {
  test.each(['sessions', 'latest'] as const)('%s: no write is missed, and replicas serve', SLOW, async variant => {
    const { missed, processes } = await measure(stack, variant)
    expect(missed).toBe(0)
    for (const { output } of processes)
      expect(output, 'no write is reported as not covered').not.toMatch(/\bwrote\b|without a session/)
  })

  test('control: writes are missed', SLOW, async () => {
    // `deleteTogether` needs the replicas at first, and then pauses them itself.
    const paused: Play = (...args) => whilePaused(cluster, () => stack.play(...args))
    const play = stack.play === deleteTogether ? stack.play : paused

    expect((await measure({ ...stack, play }, 'control')).missed).toBeGreaterThan(0)
  })
})

describe('tidemark/websocket', () => {
  test('a gateway sees what its user writes through a controller of another process', SLOW, async () => {
    const processes = await start({ program: 'nest' }, 'sessions')
    const seen = await writeThenRead(overHttp, overSocketIo)(processes, newAuthors())
    expect(seen).toEqual(Array(AUTHORS * ROUNDS).fill(true))
  })

  testSocketSessions(() => ({ example, primary: cluster.url('primary') }))
})

testRecipes(() => example)
testMcp(() => example)
testPostgraphile(() => example)
testMysqlOrms(() => example)
testPrismaOptions(() => example)
testPrismaReplicas(() => example)
testGuideSockets(() => load(example, 'ws'))

async function start({ program, env }: Pick<Stack, 'program' | 'env'>, variant: Variant): Promise<Pair> {
  const urls = { PRIMARY_URL: cluster.url('primary'), REPLICA_URL: REPLICAS.map(name => cluster.url(name)).join(' ') }
  const run = () => new Running(example, program, variant, { ...env, ...urls })
  const processes = [run(), run()] as const
  onTestFinished(async ({ task }) => {
    await Promise.all(processes.map(each => each.stop()))
    if (task.result?.state === 'fail') for (const { output } of processes) console.error(output)
  })
  await Promise.all(processes.map(each => each.started()))
  return processes
}

function newAuthors(): Browser[] {
  return Array.from({ length: AUTHORS }, (_, n) => new Browser([], { 'x-user': `author ${n}` }))
}

/** Plays the stack and prints the result. Fails unless replicas serve visitors and authors once they have the writes. */
async function measure(stack: Stack, variant: Variant) {
  const processes = await start(stack, variant)
  const takeReads = () => Promise.all(processes.map(each => each.takeReads()))
  const readOld = async (browsers: readonly Browser[]) => {
    for (const { url } of processes) {
      const clients = await Promise.all(browsers.map(browser => (stack.read ?? overHttp)(example, browser, url)))
      expect(await Promise.all(clients.map(client => client.has(OLD_PHOTO)))).not.toContain(false)
    }
    return takeReads()
  }
  const untilReplicasServe = (browsers: readonly Browser[]) =>
    expect.poll(async () => (await readOld(browsers)).map(reads => reads.onReplicas), { interval: 10 }).not.toContain(0)

  const authors = newAuthors()
  const visitors = authors.map(() => new Browser([]))
  // A known user without a token is safe by another rule. So each author gets a token first.
  await cluster.caughtUp()
  await readOld(authors)
  await untilReplicasServe(authors)

  const seen = await stack.play(processes, authors)
  const atOnce = await takeReads()
  const ofVisitors = await readOld(visitors)
  await cluster.caughtUp()
  await untilReplicasServe(authors)
  const later = await readOld(authors)

  const missed = seen.filter(isSeen => !isSeen).length
  console.log(
    `${stack.name}, ${variant}: ${missed} of ${seen.length} own writes missed. Replicas served ${share(atOnce)} of the reads ` +
      `between the writes, ${share(ofVisitors)} of visitors' reads just after, and ${share(later)} of authors' later reads`,
  )
  expect(seen).toHaveLength(AUTHORS * ROUNDS)
  return { missed, processes }
}

function share(reads: readonly Reads[]): string {
  const all = reads.reduce((sum, each) => sum + each.all, 0)
  const onReplicas = reads.reduce((sum, each) => sum + each.onReplicas, 0)
  return `${all === 0 ? 0 : Math.round((100 * onReplicas) / all)} %`
}

function writeThenRead(write: Connect, read: Connect): Play {
  return async (processes, authors) => {
    const seen: boolean[] = []
    const playOne = async (author: Browser, n: number) => {
      const writer = await write(example, author, processes[n % 2]!.url)
      const reader = await read(example, author, processes[1 - (n % 2)]!.url)
      for (let round = 0; round < ROUNDS; round++) seen.push(await reader.has(await writer.add('Gulls')))
    }
    await Promise.all(authors.map(playOne))
    return seen
  }
}

/** Sends one request of each author. All go on in one tick, behind a visitor's read: see `probe.mjs`. */
async function together({ url }: Running, authors: readonly Browser[], method: string, ids: readonly number[]) {
  const send = (browser: Browser, method: string, id: number, place: number) =>
    browser.fetch(`${url}/photos/${id}`, { method, headers: { 'x-together': `${place}/${authors.length + 1}` } }).then(answerOf)
  const visit = send(new Browser([]), 'GET', OLD_PHOTO, 0)
  const [, ...answers] = await Promise.all([visit, ...authors.map((author, n) => send(author, method, ids[n]!, n + 1))])
  return answers
}

function addEach({ url }: Running, authors: readonly Browser[]): Promise<number[]> {
  return Promise.all(authors.map(async author => (await overHttp(example, author, url)).add('Gulls')))
}

async function readTogether([a, b]: Pair, authors: readonly Browser[]): Promise<boolean[]> {
  const seen: boolean[] = []
  for (let round = 0; round < ROUNDS; round++) {
    const ids = await addEach(a, authors)
    seen.push(...(await together(b, authors, 'GET', ids)).map((photo, n) => photo?.id === ids[n]))
  }
  return seen
}

/** Prisma sends a transaction in the same tick as its batches. So the write may enter the visitor's session. */
async function deleteTogether([a, b]: Pair, authors: readonly Browser[]): Promise<boolean[]> {
  const rounds: number[][] = []
  for (let round = 0; round < ROUNDS; round++) rounds.push(await addEach(a, authors))
  await cluster.caughtUp()
  const seen: boolean[] = []
  await whilePaused(cluster, async () => {
    for (const ids of rounds) {
      await together(a, authors, 'DELETE', ids)
      const isGone = async (author: Browser, n: number) => !(await (await overHttp(example, author, b.url)).has(ids[n]!))
      seen.push(...(await Promise.all(authors.map(isGone))))
    }
  })
  return seen
}

async function readInListener([a, b]: Pair, authors: readonly Browser[]): Promise<boolean[]> {
  // Requests open connections to the primary. Each listener loses its own, and takes one of those.
  for (const each of [a, b]) await addEach(each, authors)
  await cluster.query('primary', "select pg_terminate_backend(pid) from pg_stat_activity where query like 'listen photos%'")
  for (const each of [a, b]) await each.printed(/Waiting for photos.*Waiting for photos/s)
  const seen: boolean[] = []
  for (let round = 0; round < ROUNDS; round++) {
    for (const id of await addEach(a, authors)) seen.push((await b.printed(new RegExp(`Photo ${id}: (.*)\n`))) !== 'null')
  }
  return seen
}
