/** Two database objects in one request, of which the second has a read-only user. The replica is paused. */

import express, { type Express } from 'express'
import knex, { type Knex } from 'knex'
import { describe, expect, onTestFinished, test } from 'vitest'
import type { Tidemark } from '../../../src/engines/postgres/index.ts'
import { grantsFor } from '../../../src/engines/postgres/server/grants/grants.ts'
import { readYourWrites } from '../../../src/http/express.ts'
import { EMPTY_HISTORY } from '../../../src/modes/sessions/token/history.ts'
import { Browser } from '../../examples/browser.ts'
import { describeEachEngine, newId, REPLICA, WHERE } from '../../orm/servers.ts'
import { DRIVERS, type Row } from '../../rules/table/drivers.ts'
import { inside } from '../../support/inside.ts'
import { listen, runGuide, runProgram } from './guide.ts'

/** Without TLS, a password would need MySQL's public key. */
const PASSWORD = { postgres: 'secret', mysql: '' }
const WITH_POOLS = `import { readYourWrites } from 'tidemark/express'
import { tidemark } from 'tidemark/postgres'

const forWrites = await tidemark({ guarantee: 'read-your-writes', primary, replicas, secret })
const forReads = await tidemark({
  name: 'reads',
  guarantee: 'read-your-writes',
  primary: process.env.READ_ONLY_PRIMARY_URL,
  replicas: process.env.READ_ONLY_REPLICA_URL,
  secret,
})
app.use(readYourWrites(forWrites), readYourWrites(forReads))

const writePool = forWrites.primary.pool
const readPool = forReads.replica.pool`
const WITH_KNEX = `import { attach } from 'tidemark/knex'

const forWrites = await attach(writer, { guarantee: 'read-your-writes', secret, replicas })
const forReads = await attach(newKnex(url), { name: 'reads', guarantee: 'read-your-writes', secret, readers: [reader] })`
const GRANTS = {
  postgres: ["CREATE ROLE reader LOGIN PASSWORD 'secret'", 'GRANT SELECT ON notes, here TO reader', grantsFor(['reader'])],
  mysql: [
    'CREATE USER reader',
    'GRANT REPLICATION CLIENT ON *.* TO reader',
    'GRANT SELECT ON notes TO reader',
    'GRANT SELECT ON here TO reader',
  ],
}

interface Databases {
  readonly forWrites: Tidemark
  readonly forReads: Tidemark
}

interface Setup extends Databases {
  write(sql: string): Promise<unknown>
  read(sql: string): Promise<Row[]>
}

describeEachEngine(
  'a read-only database user',
  servers => {
    const { engine } = servers
    const driver = DRIVERS[engine]
    const client = engine === 'mysql' ? 'mysql2' : 'pg'
    const asReader = (node: string) =>
      Object.assign(new URL(servers.cluster.url(node)), { username: 'reader', password: PASSWORD[engine] }).href
    const env = () => ({ READ_ONLY_PRIMARY_URL: asReader('primary'), READ_ONLY_REPLICA_URL: asReader(REPLICA) })

    function newKnex(url: string): Knex {
      const orm = knex({ client, connection: engine === 'mysql' ? { uri: url } : url })
      onTestFinished(() => orm.destroy())
      return orm
    }

    async function withPools(app: Express, changes = {}, names = {}): Promise<Setup> {
      const run = {
        names: { app, process: { env: env() }, ...names },
        changes,
        result: '{ forWrites, forReads, writePool, readPool }',
      }
      const { writePool, readPool, ...databases } = await runProgram<Databases & Row>(servers, WITH_POOLS, run)
      return { ...databases, write: sql => driver.query(writePool, sql), read: sql => driver.query(readPool, sql) }
    }

    async function withKnex(app: Express): Promise<Setup> {
      const [writer, reader] = [newKnex(servers.cluster.url('primary')), newKnex(asReader(REPLICA))]
      const run = { names: { writer, reader, newKnex, url: asReader('primary') }, result: '{ forWrites, forReads }' }
      const databases = await runProgram<Databases>(servers, WITH_KNEX, run)

      app.use(readYourWrites(databases.forWrites), readYourWrites(databases.forReads))
      return { ...databases, write: sql => writer.raw(sql).then(), read: async sql => driver.rowsIn(await reader.raw(sql)) }
    }

    /** Resolves to the URL of an application whose replica serves visitors. `afterWrite` runs in the POST, before its read. */
    async function serve(app: Express, { write, read }: Setup, afterWrite?: () => unknown): Promise<string> {
      async function look(id: unknown) {
        const isFound = (await read(`SELECT id FROM notes WHERE id = ${id}`)).length === 1
        const seesSalaries = await read('SELECT * FROM salaries').then(Boolean, () => false)
        return { isFound, seesSalaries }
      }

      app.get('/', async (_req, res) => void res.json(await read(WHERE)))
      app.get('/:id', async ({ params }, res) => void res.json(await look(params.id)))
      app.post('/:id', async ({ params }, res) => {
        await write(`INSERT INTO notes VALUES (${params.id})`)
        await afterWrite?.()
        res.json(await look(params.id))
      })

      const url = await listen(app)
      await expect.poll(() => new Browser(url).get('/')).toEqual([{ node: 'replica' }])
      return url
    }

    const found = { isFound: true, seesSalaries: false }

    describe.each(Object.entries({ 'two pools': withPools, Knex: withKnex }))('with %s', (_, open) => {
      test("the author sees a write at once and on the next page, with one token and the reader's privileges", async () => {
        const app = express()
        const url = await serve(app, await open(app))
        const [author, path] = [new Browser(url), `/${newId()}`]

        expect(await author.post(path, {})).toEqual(found)
        expect(author.tokenCookies).toHaveLength(1)
        expect(await author.get(path)).toEqual(found)
        await expect.poll(() => new Browser(url).get(path)).toEqual({ ...found, isFound: false })
      })
    })

    test('identify() after the write does not drop it', async () => {
      const app = express()
      const setup = await withPools(app)
      const url = await serve(app, setup, () => setup.forReads.currentSession?.identify('ann'))
      const author = new Browser(url)

      // With a token of that user, the session does not need the primary's position.
      const token = inside(setup.forWrites.session(undefined, { user: 'ann' })).clientTokens.encode(EMPTY_HISTORY)
      const response = await author.fetch(`${url}/${newId()}`, { method: 'POST', headers: { 'tidemark-token': token } })
      expect(await response.json()).toEqual(found)
    })

    test('a write between the two mounts is seen too', async () => {
      const [app, id] = [express(), newId()]
      const between = (req: express.Request, _res: unknown, next: () => void) =>
        req.path === '/between' ? setup.write(`INSERT INTO notes VALUES (${id})`).then(() => next()) : next()
      const setup: Setup = await withPools(app, { 'readYourWrites(forReads)': 'between, readYourWrites(forReads)' }, { between })
      app.get('/between', async (_req, res) => void res.json(await setup.read(`SELECT id FROM notes WHERE id = ${id}`)))

      expect(await new Browser(await serve(app, setup)).get('/between')).toEqual([{ id }])
    })

    test('with another secret, nothing is passed on', async () => {
      const app = express()
      const url = await serve(app, await withPools(app, { '  secret,\n': "  secret: secret + 'x',\n" }))

      await expect.poll(() => new Browser(url).post(`/${newId()}`, {})).toEqual({ ...found, isFound: false })
    })

    test('a job passes its write on by the token', async () => {
      const { write, read, ...names } = await withPools(express())
      const id = newId()
      async function job() {
        await write(`INSERT INTO notes VALUES (${id})`)
        await runGuide(servers, 'forReads.currentSession?.merge', { names })
        return read(`SELECT id FROM notes WHERE id = ${id}`)
      }

      expect(await names.forWrites.session().run(() => names.forReads.session().run(job))).toEqual([{ id }])
    })
  },
  engine => ['CREATE TABLE salaries (id int)', ...GRANTS[engine]],
)
