/** Runs the manual's Jest and Nitro recipes, with the files exactly as its pages show them. The replica is paused. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { type Cluster, startCluster } from '../../src/testing/index.js'
import { freePort } from '../../src/testing/network/free-port.js'
import { Browser } from '../examples/browser.js'
import { INSTALL_TIMEOUT_MS, type InstalledExample, installExample, PROJECT } from '../examples/install-example.js'
import { SECRET } from '../support/database.js'

let project: InstalledExample
let cluster: Cluster
let env: NodeJS.ProcessEnv

beforeAll(async () => {
  project = await installExample(join(import.meta.dirname, 'tools'))
  cluster = await startCluster({ replicas: 1 })
  await cluster.query('primary', 'create table notes (body text)')

  const [primary, ...replicas] = cluster.urls
  env = { ...project.env, DATABASE: JSON.stringify({ primary, replicas, secret: SECRET }) }
}, INSTALL_TIMEOUT_MS)

afterAll(async () => {
  await project?.remove()
  await cluster?.close()
})

/** Saves the code block of examples/frameworks.md whose first line is a comment with the file's name. */
async function copyFromManual(file: string): Promise<void> {
  const text = await readFile(join(PROJECT, 'examples', 'frameworks.md'), 'utf8')
  const code = text.split(/^```.*\n/m).find(block => block.startsWith(`// ${file}\n`))
  if (code === undefined) throw new Error(`examples/frameworks.md does not show ${file}`)

  const path = join(project.directory, file)
  await mkdir(dirname(path), { recursive: true })
  await writeFile(path, code)
}

async function pauseReplica(): Promise<void> {
  await cluster.caughtUp()
  await cluster.pause('replica-1')
  onTestFinished(() => cluster.resume('replica-1'))
}

test('ts-jest with CommonJS loads Tidemark with the recipe, and not without it', async () => {
  const options = ['--runInBand', '--no-watchman', '--no-colors', '--cacheDirectory=cache', '--testTimeout=60000']
  await expect(project.run('jest', [...options, '--preset=ts-jest'], env)).rejects.toThrow(/import statement|ES Module/)

  for (const file of ['jest.config.cjs', 'jest.environment.cjs', 'jest.setup.cjs']) await copyFromManual(file)
  await pauseReplica()

  expect(await project.run('jest', options, env)).toMatch(/Tests: +1 passed, 1 total/)
})

test("in a Nitro build, the author sees a write that the visitors' replica lacks", async () => {
  await copyFromManual('server/plugins/tidemark.js')
  await project.run('nitro', ['build'])

  const port = await freePort()
  const server = spawn(process.execPath, ['.output/server/index.mjs'], {
    cwd: project.directory,
    env: { ...env, HOST: '127.0.0.1', PORT: String(port) },
    stdio: ['ignore', 'ignore', 'inherit'],
  })
  onTestFinished(async () => {
    if (server.kill('SIGKILL')) await once(server, 'exit')
  })
  const newBrowser = () => new Browser(`http://127.0.0.1:${port}`)
  await expect.poll(() => newBrowser().get('/notes'), { timeout: 60_000 }).toBeInstanceOf(Array)
  await pauseReplica()

  const author = newBrowser()
  await author.post('/notes', { body: 'nitro' })

  await expect.poll(() => newBrowser().get('/notes')).not.toContain('nitro')
  expect(await author.get('/notes')).toContain('nitro')
})
