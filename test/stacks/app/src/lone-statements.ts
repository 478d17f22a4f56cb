/** Sends SET ROLE through the libraries that check out a client per statement, and prints what the next statement gets. */
import { MikroORM } from '@mikro-orm/postgresql'
import { Kysely, PostgresDialect, sql } from 'kysely'
import pgPromise from 'pg-promise'
import { tidemark } from 'tidemark/postgres'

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

const ways: ((text: string) => Promise<unknown[]>)[] = [
  text => promised.any(text),
  async text => (await sql.raw(text).execute(kysely)).rows,
  text => mikro.em.fork().execute(text),
]

const roles: unknown[] = []
for (const send of ways) {
  const script = async () => {
    await send('SET ROLE pg_monitor')
    const [row] = await send('SELECT current_user AS name')
    return (row as { name: string }).name
  }
  roles.push([await db.session().run(script), await script().catch(error => error.code)])
}

console.log(JSON.stringify(roles))
await db.close()
