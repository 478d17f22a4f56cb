/** Sends a SET in several ways through the libraries that check out a client per statement, and prints the refused ways. */
import { MikroORM } from '@mikro-orm/postgresql'
import { Kysely, PostgresDialect, sql } from 'kysely'
import pgPromise from 'pg-promise'
import { tidemark } from 'tidemark/postgres'

const SET = 'SET ROLE pg_monitor'
const primary = process.argv[2] as string
// With one server, a client object outlasts its checkout.
const db = await tidemark({ primary, waitForCatalog: true, pollTimeoutMs: 30_000, logger: { warn() {} } })

function Pool() {
  return db.pool
}
const pgp = pgPromise()
Object.assign(pgp, { pg: { ...pgp.pg, Pool } })
const promised = pgp(primary)

const dialect = new PostgresDialect({ pool: db.pool })
const kysely = new Kysely({ dialect })
const discovery = { warnWhenNoEntities: false }
const mikro = await MikroORM.init({ clientUrl: primary, entities: [], discovery, driverOptions: dialect })

const ways: Record<string, () => Promise<unknown>> = {
  'pg-promise': () => promised.none(SET),
  'pg-promise, a task': () => promised.task(task => task.none(SET)),
  'pg-promise, a client': () => promised.connect().then(client => client.none(SET).then(() => client.done())),
  'a client that pg-promise has used before': async () => {
    await promised.one('SELECT 1')
    const client = await db.pool.connect()
    await client.query(SET)
    client.release()
  },
  Kysely: () => sql.raw(SET).execute(kysely),
  'Kysely, a connection': () => kysely.connection().execute(connection => sql.raw(SET).execute(connection)),
  MikroORM: () => mikro.em.fork().execute(SET),
  'MikroORM, its schema tools': () => mikro.schema.execute('SELECT 1;', { wrap: true }),
}

const refused: string[] = []
for (const [name, send] of Object.entries(ways)) {
  await send().catch(error => refused.push(`${name}: ${error.code}`))
}

console.log(JSON.stringify(refused))
await db.close()
