/** Runs the manual's recipes for Jest, Nitro, Drizzle 1.0 and others, with the code exactly as its pages show it. */
import { cp, readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { type Cluster, startCluster, startMysqlCluster } from '../../src/testing/index.ts'
import { INSTALL_TIMEOUT_MS, type InstalledExample, installExample, PROJECT } from '../examples/install-example.ts'
import { SECRET } from '../support/database.ts'
import { describeFlavor, MYSQL_START_MS } from '../support/mysql-flavors.ts'
import { copyFromManual } from './copy-from-manual.ts'
import { serve } from './serve.ts'

const FRAMEWORKS = 'examples/frameworks.md'
/** A library that ignores Tidemark's pool connects to the driver's default address. There it asks for this missing database. */
const DEFAULT_DATABASE = 'default_address'

let project: InstalledExample
let cluster: Cluster
let env: NodeJS.ProcessEnv

beforeAll(async () => {
  project = await installExample(join(import.meta.dirname, 'tools'))
  // Prisma downloads its engine unless it is given a file. `generate` does not use it.
  await project.run('prisma', ['generate'], { PRISMA_SCHEMA_ENGINE_BINARY: '/usr/bin/true' })

  cluster = await startCluster({ replicas: 1 })
  await cluster.query('primary', 'create table notes (body text)')
  await cluster.query('primary', "create table photos as select 1 as id, date '2024-03-01' as day")
  await cluster.caughtUp()

  const { hostname, port, username, password } = new URL(cluster.url('primary'))
  const login = { PGUSER: username, PGPASSWORD: decodeURIComponent(password), PGDATABASE: DEFAULT_DATABASE }
  env = { PGHOST: hostname, PGPORT: port, ...login, DATABASE: configOf(cluster) }
}, INSTALL_TIMEOUT_MS)

afterAll(async () => {
  await project?.remove()
  await cluster?.close()
})

function configOf({ urls: [primary, ...replicas] }: Cluster): string {
  return JSON.stringify({ primary, replicas, guarantee: 'read-your-writes', secret: SECRET, pollTimeoutMs: 30_000 })
}

async function pauseReplica(of = cluster): Promise<void> {
  await of.caughtUp()
  await of.pause('replica-1')
  onTestFinished(() => of.resume('replica-1'))
}

describe('ts-jest with CommonJS', { timeout: INSTALL_TIMEOUT_MS }, () => {
  const options = ['--runInBand', '--no-watchman', '--no-colors', '--cacheDirectory=cache', '--testTimeout=60000']

  /** `inPlaceOfPg` replaces `pg` in the recipe's list of modules. */
  async function runJest(spec: string, inPlaceOfPg = "'pg'"): Promise<string> {
    for (const file of ['jest.config.cjs', 'jest.environment.cjs']) await copyFromManual(project, FRAMEWORKS, file)
    await copyFromManual(project, FRAMEWORKS, 'jest.setup.cjs', code => code.replace("'pg'", inPlaceOfPg))
    return project.run('jest', [...options, spec], env)
  }

  test('loads Tidemark with the recipe, and not without it', async () => {
    const withoutRecipe = project.run('jest', [...options, '--config={"preset":"ts-jest"}', 'notes.spec'], env)
    await expect(withoutRecipe).rejects.toThrow(/import statement|ES Module/)
    await pauseReplica()

    expect(await runJest('notes.spec')).toMatch(/Tests: +1 passed, 1 total/)
  })

  test('Prisma and setTypeParser work, provided that pg is listed', async () => {
    expect(await runJest('driver.spec')).toMatch(/Tests: +2 passed, 2 total/)
    await expect(runJest('driver.spec', "'tidemark'")).rejects.toThrow(/Tests: +2 failed, 2 total/)
  })

  test("with attach(), TypeORM's dates keep their values, provided that pg is not listed", async () => {
    expect(await runJest('attach.spec', "'tidemark/typeorm'")).toMatch(/Tests: +1 passed, 1 total/)
    await expect(runJest('attach.spec', "'tidemark/typeorm', 'pg'")).rejects.toThrow(/- +"day": "2024-03-01"/)
  })
})

describe('Drizzle 1.0', () => {
  const ONLY_THE_AUTHOR = 'author: true, visitor: false'
  const runDrizzle = (engine: string, setup: string, more = {}) =>
    project.run(process.execPath, ['drizzle.mjs', engine, setup], { ...env, ...more })

  async function setupIn(page: string): Promise<string> {
    const text = await readFile(join(PROJECT, page), 'utf8')
    return /(?<=`|const orm = )(withReplicas\()?drizzle\([^`\n]+/.exec(text)![0]
  }

  test.for(['docs/start.md', 'docs/two-pools.md', 'docs/recipes/orms.md'])('uses the pool as %s passes it', async page => {
    await pauseReplica()
    expect(await runDrizzle('postgres', await setupIn(page))).toContain(ONLY_THE_AUTHOR)
  })

  test('ignores a pool that is passed directly', async () => {
    await expect(runDrizzle('postgres', 'drizzle(db.pool)')).rejects.toThrow(`database "${DEFAULT_DATABASE}" does not exist`)
  })

  describeFlavor('mysql', 'with mysql2', flavor => {
    let mysql: Cluster
    beforeAll(async () => {
      mysql = await startMysqlCluster({ flavor, replicas: 1 })
      await mysql.query('primary', 'create table notes (body text)')
      return () => mysql.close()
    }, MYSQL_START_MS)

    test.for(['docs/recipes/mysql.md', 'docs/two-pools.md'])('uses the pool as %s passes it', async page => {
      await pauseReplica(mysql)
      expect(await runDrizzle('mysql', await setupIn(page), { DATABASE: configOf(mysql) })).toContain(ONLY_THE_AUTHOR)
    })
  })

  test("accepts the pool's type only if both have one version of @types/pg", async () => {
    const compile = () => project.run('tsc', ['--project', 'pool-type.json'])
    const compilerOptions = { module: 'nodenext', strict: true, skipLibCheck: true, noEmit: true, types: ['node'] }
    await writeFile(join(project.directory, 'pool-type.json'), JSON.stringify({ compilerOptions, files: ['pool-type.ts'] }))
    await compile()

    // As in a pnpm workspace, Tidemark now finds another version than Drizzle does.
    const own = join(project.directory, 'node_modules/tidemark/node_modules/@types/pg')
    await cp(join(project.modules, 'older-pg-types'), own, { recursive: true })
    onTestFinished(() => rm(own, { recursive: true }))

    await expect(compile()).rejects.toThrow(/pool-type\.ts.*error TS/)
  })
})

test("Prisma's $disconnect() leaves the connections open, and db.close() lets a script end", async () => {
  await project.run('tsc', ['prisma-script.ts', '--ignoreConfig', '--outDir', 'script', '--module', 'nodenext', '--noCheck'])

  expect(await project.run(process.execPath, ['script/prisma-script.js'], env)).toContain('open after $disconnect(): true')
})

test("in a Nitro build, the author sees a write that the visitors' replica lacks", async () => {
  await copyFromManual(project, FRAMEWORKS, 'server/plugins/tidemark.js')
  await project.run('nitro', ['build'])

  await expectOnlyAuthorToSee('nitro', '.output/server/index.mjs')
})

test("in NestJS on Fastify, the author sees a write that the visitors' replica lacks", async () => {
  await expectOnlyAuthorToSee('nest', 'nest-fastify.mjs')
})

async function expectOnlyAuthorToSee(body: string, program: string): Promise<void> {
  const { newBrowser } = await serve(project, [program], env)
  await expect.poll(() => newBrowser().get('/notes'), { timeout: 60_000 }).toBeInstanceOf(Array)
  await pauseReplica()

  const author = newBrowser()
  await author.post('/notes', { body })

  await expect.poll(() => newBrowser().get('/notes')).not.toContain(body)
  expect(await author.get('/notes')).toContain(body)
}
