/** What the manual and the comments show compiles and runs. How to mark blocks of code: see `document.ts`. */
import { execFile, spawn } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { type Cluster, startCluster, startMysqlCluster } from '../../src/testing/index.ts'
import { freePort } from '../../src/testing/network/free-port.ts'
import { describeFlavor, MYSQL_START_MS } from '../support/mysql-flavors.ts'
import { CompiledBlocks, type PlacedBlock, PROJECT } from './compiled-blocks.ts'
import { readDocument } from './document.ts'
import { HANDWRITTEN_PAGES } from './handwritten-pages.ts'
import { examplesOf, sourcesIn } from './sources.ts'

const documents = new Map(HANDWRITTEN_PAGES.map(path => [path, readDocument(join(PROJECT, path))]))
const examples = sourcesIn('src').flatMap(examplesOf)
const blocks: PlacedBlock[] = [
  ...[...documents].flatMap(([document, read]) => read.blocks.map(block => ({ document, ...block }))),
  ...examples,
]
const titled = (block: PlacedBlock) => [`${block.document}:${block.line}`, block] as const

let compiled: CompiledBlocks
let cluster: Cluster

beforeAll(async () => {
  ;[compiled, cluster] = await Promise.all([CompiledBlocks.compile(blocks), startCluster({ replicas: 2 })])
})
afterAll(async () => {
  compiled?.remove()
  await cluster?.close()
})

test('there are documents with programs, and the code around them compiles', () => {
  expect(blocks.filter(block => block.kind === 'program')).not.toEqual([])
  expect(examples).not.toEqual([])
  expect(compiled.errors()).toEqual([])
})

test.each(blocks.map(titled))('%s compiles', (_, block) => {
  expect(compiled.errors(block)).toEqual([])
})

const programs = blocks.filter(block => block.kind === 'program')
const isForMysql = (block: PlacedBlock) => block.code.includes("'tidemark/mysql'")

test.each(programs.filter(block => !isForMysql(block)).map(titled))('%s runs and ends', async (_, block) => {
  // A program finds an empty database.
  await cluster.query('primary', 'drop schema public cascade; create schema public')
  await cluster.caughtUp()
  await run(block, cluster)
})

test("the program of sessions.md runs on the README's cluster, whose variables it uses", async () => {
  const [, photos] = /'(create table photos .*)'/.exec(readFileSync(join(PROJECT, 'examples/cluster.mjs'), 'utf8'))!
  await cluster.query('primary', `drop schema public cascade; create schema public; ${photos}`)
  await cluster.caughtUp()
  await run(programs.find(({ document }) => document === 'docs/sessions.md')!, cluster)
})

test("the README's application needs no secret and no cookies to show a photo that the replica lacks", async () => {
  await cluster.query('primary', 'drop table if exists photos; create table photos (author text, caption text)')
  await cluster.caughtUp()
  onTestFinished(() => cluster.resume('replica-1'))
  const PORT = String(await freePort())
  const program = compiled.path(blocks.find(({ document }) => document === 'README.md')!)
  const env = { ...envOf(cluster), TIDEMARK_SECRET: undefined, NODE_ENV: 'production', NODE_DEBUG: 'tidemark', PORT }
  const child = spawn(process.execPath, [program], { env })
  let log = ''
  child.stderr.on('data', chunk => (log += chunk))
  onTestFinished(() => void child.kill())
  const photos = async (method = 'GET') => (await fetch(`http://127.0.0.1:${PORT}/`, { method })).json()
  await expect.poll(() => photos(), { timeout: 30_000 }).toEqual([])

  // Like curl, fetch follows the redirect and keeps no cookies.
  await cluster.pause('replica-1')
  expect(await photos('POST')).toEqual([{ author: 'ada', caption: 'low tide' }])

  await cluster.resume('replica-1')
  const pasted = placesIn(readFileSync(join(PROJECT, 'README.md'), 'utf8'))
  expect(pasted).toHaveLength(3)
  await expect.poll(() => photos().then(() => placesIn(log))).toEqual(expect.arrayContaining(pasted))
  expect(log).not.toContain('low tide')
})

/** The role and the statement of each line of the statement log. Times and reasons differ between runs. */
function placesIn(log: string): string[][] {
  return [...log.matchAll(/^TIDEMARK \d+: .*?(primary|replica) .* {2}(\S.*)$/gm)].map(line => line.slice(1))
}

describeFlavor('mysql', 'programs', flavor => {
  let servers: Cluster
  beforeAll(async () => {
    servers = await startMysqlCluster({ flavor, replicas: 1 })
  }, MYSQL_START_MS)
  afterAll(() => servers?.close())

  test.each(programs.filter(isForMysql).map(titled))('%s runs and ends', (_, block) => run(block, servers))
})

/** Rejects unless the program ends by itself, in time, with code 0; the error has what it printed. */
async function run(block: PlacedBlock, servers: Cluster): Promise<void> {
  await promisify(execFile)(process.execPath, [compiled.path(block)], { timeout: 100_000, env: envOf(servers) })
}

function envOf(servers: Cluster): NodeJS.ProcessEnv {
  return {
    PATH: process.env.PATH,
    TMPDIR: process.env.TMPDIR,
    PRIMARY_URL: servers.url('primary'),
    REPLICA_URL: servers.url('replica-1'),
    REPLICA_2_URL: servers.url(servers.replicas.at(-1)!),
    TIDEMARK_SECRET: 'a secret of the documentation’s tests',
  }
}

const excerpts = [...documents].flatMap(([document, read]) =>
  read.excerpts.map(excerpt => [`${document}:${excerpt.line}`, excerpt] as const),
)
test.each(excerpts)('%s is in the file that it is said to be from', (_, { file, code }) => {
  const unindented = (text: string) => text.replace(/^ +/gm, '')
  expect(unindented(readFileSync(join(PROJECT, file), 'utf8'))).toContain(unindented(code))
})
