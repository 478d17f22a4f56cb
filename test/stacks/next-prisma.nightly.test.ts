/** Next.js with Prisma on MySQL, as a production build with the configuration that docs/recipes/mysql.md shows. */
import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { type Cluster, startMysqlCluster } from '../../src/testing/index.ts'
import { INSTALL_TIMEOUT_MS, type InstalledExample, installExample } from '../examples/install-example.ts'
import { SECRET } from '../support/database.ts'
import { describeFlavor } from '../support/mysql-flavors.ts'
import { copyFromManual } from './copy-from-manual.ts'
import { type Served, serve } from './serve.ts'

const SLOW = { timeout: INSTALL_TIMEOUT_MS }
const START = { timeout: 60_000 }

let project: InstalledExample
let cluster: Cluster

describeFlavor('mysql', 'Next.js with Prisma', flavor => {
  beforeAll(async () => {
    project = await installExample(join(import.meta.dirname, 'next-prisma'))
    // Prisma downloads its engine unless it is given a file. `generate` does not use it.
    await project.run('prisma', ['generate'], { PRISMA_SCHEMA_ENGINE_BINARY: '/usr/bin/true' })

    cluster = await startMysqlCluster({ flavor, replicas: 1 })
    await cluster.query('primary', 'create table notes (id int primary key auto_increment)')
    await cluster.caughtUp()
    await cluster.pause('replica-1')
  }, INSTALL_TIMEOUT_MS)
  afterAll(() => Promise.all([cluster?.close(), project?.remove()]))

  test("with the recipe, the author sees a write that the visitors' replica lacks", SLOW, async () => {
    const { newBrowser } = await buildAndServe(code => code)
    await expect.poll(() => newBrowser().get('/notes'), START).toBeInstanceOf(Array)

    const author = newBrowser()
    const note = await author.post('/notes', {})

    await expect.poll(() => newBrowser().get('/notes')).toEqual([])
    expect(await author.get('/notes')).toEqual([note])
  })

  test('without it, the build succeeds and queries fail', SLOW, async () => {
    const { newBrowser, log } = await buildAndServe(code => code.replace("'tidemark'", ''))

    await expect.poll(() => newBrowser().get('/notes').catch(String), START).toContain('answered 500')
    await expect.poll(log).toContain('asPrismaPool() needs a pool from tidemark/mysql')
  })
})

/** Builds with placeholders for the URL and the secret, and runs with the real ones. */
async function buildAndServe(editConfig: (code: string) => string): Promise<Served> {
  // The dependencies lie one folder above the copy.
  const root = `turbopack: { root: ${JSON.stringify(join(project.modules, '..'))} },`
  await copyFromManual(project, 'docs/recipes/mysql.md', 'next.config.mjs', code => editConfig(code).replace('{', `{ ${root}`))

  const placeholders = { primary: await urlWithoutDatabase(), secret: 'a placeholder for the build' }
  await project.run('next', ['build'], { DATABASE: JSON.stringify(placeholders) })

  const [primary, ...replicas] = cluster.urls
  const DATABASE = JSON.stringify({ primary, replicas, guarantee: 'read-your-writes', secret: SECRET, pollTimeoutMs: 30_000 })
  return serve(project, [join(project.modules, 'next/dist/bin/next'), 'start', '--hostname', '127.0.0.1'], { DATABASE })
}

/** The address of a server that closes every connection. */
async function urlWithoutDatabase(): Promise<string> {
  const server = createServer(socket => socket.destroy()).listen(0, '127.0.0.1')
  onTestFinished(() => void server.close())
  await once(server, 'listening')
  return `mysql://build@127.0.0.1:${(server.address() as AddressInfo).port}/build`
}
