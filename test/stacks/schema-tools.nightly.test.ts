/** With the manual's filters, the real drizzle-kit and MikroORM apply the application's changes and leave our objects alone. */
import { execFile } from 'node:child_process'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { INSTALL_TIMEOUT_MS, installDependencies } from '../examples/install-example.ts'
import { CREATE_APP, createAllObjects, createDatabase, filterFor, runSql } from '../support/objects-page.ts'

/** For each tool: the files of a project with the table `notes`, and Node's arguments to push it to the database. */
const TOOLS = {
  'drizzle-kit': (url: string, filter: string) => ({
    args: ['../node_modules/.bin/drizzle-kit', 'push'],
    files: {
      'drizzle.config.ts': `export default { dialect: 'postgresql', schema: './schema.ts', dbCredentials: { url: '${url}' }, ${filter} }`,
      'schema.ts': `import { integer, pgTable } from 'drizzle-orm/pg-core'
        export const notes = pgTable('notes', { id: integer().primaryKey() })`,
    },
  }),
  MikroORM: (url: string, filter: string) => ({
    args: ['update.mjs'],
    files: {
      'update.mjs': `import { EntitySchema, MikroORM } from '@mikro-orm/postgresql'
        const note = new EntitySchema({ name: 'Note', tableName: 'notes', properties: { id: { type: 'number', primary: true } } })
        const orm = await MikroORM.init({ clientUrl: '${url}', entities: [note], ${filter} })
        await (orm.schema.update ?? orm.schema.updateSchema).call(orm.schema).finally(() => orm.close())`,
    },
  }),
}

const OBJECTS = `SELECT name FROM (
    SELECT concat(schemaname, '.', tablename) FROM pg_tables UNION SELECT nspname FROM pg_namespace UNION SELECT oid::regproc::text FROM pg_proc
  ) AS objects (name) WHERE name ~ 'tidemark|notes'`

let cluster: Cluster
let databases = 0

beforeAll(async () => {
  cluster = await startCluster({ replicas: 0 })
  await cluster.query('primary', CREATE_APP)
})
afterAll(() => cluster?.close())

describe.each(['older', 'newer'])('the %s major versions', versions => {
  let cwd: string

  beforeAll(async () => {
    cwd = await mkdtemp(join(await installDependencies(join(import.meta.dirname, 'schema-tools', versions)), 'project-'))
  }, INSTALL_TIMEOUT_MS)
  afterAll(() => cwd && rm(cwd, { recursive: true }))

  /** Ignores the exit code, because drizzle-kit exits with 0 after a failure. */
  async function push(tool: keyof typeof TOOLS, filter: string) {
    const logins = await createDatabase(cluster, `app${++databases}`)
    await createAllObjects(logins)
    const objects = async () => (await runSql(logins.admin, OBJECTS)).map(({ name }) => name).sort()
    const wanted = [...(await objects()), 'public.notes'].sort()

    const { files, args } = TOOLS[tool](logins.app, filter)
    for (const [name, text] of Object.entries(files)) await writeFile(join(cwd, name), text)
    const output = await new Promise<string>(resolve => {
      execFile(process.execPath, args, { cwd }, (_, stdout, stderr) => resolve(stdout + stderr)).stdin?.end()
    })
    return { wanted, found: await objects(), output }
  }

  test.for(['drizzle-kit', 'MikroORM'] as const)('%s works with its filter, and not without', async tool => {
    const filtered = await push(tool, filterFor(tool))
    expect(filtered.found, filtered.output).toEqual(filtered.wanted)
    expect(filtered.output).not.toMatch(/error/i)

    const control = await push(tool, '')
    expect(control.output).toMatch(/must be owner|TTY|unresolved decisions/)
  })
})
