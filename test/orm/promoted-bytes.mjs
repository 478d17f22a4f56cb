// Prints how many kilobytes each kind of statement leaves in V8's old generation. Needs --expose-gc.
import { getHeapSpaceStatistics } from 'node:v8'
import knex from 'knex'
import { attach } from 'tidemark/knex'

const CALLS = 30
const { connection, options, valueKb } = JSON.parse(process.argv[2])

const oldBytes = () => getHeapSpaceStatistics().find(space => space.space_name === 'old_space').space_used_size
const newValue = () => Buffer.alloc(valueKb * 1_000, 'x').toString()

async function promotedKb(operation) {
  await operation()
  globalThis.gc()
  for (let call = 0; call < CALLS; call++) await operation()

  // An object is promoted when it survives its second scavenge.
  globalThis.gc({ type: 'minor' })
  globalThis.gc({ type: 'minor' })
  const withGarbage = oldBytes()
  globalThis.gc()
  return (withGarbage - oldBytes()) / CALLS / 1_000
}

const orm = knex({ client: 'pg', connection })
const db = await attach(orm, { ...options, ladder: undefined, logger: { warn() {} } })
const inSession = operation => promotedKb(() => db.session().run(operation))
const holder = {}

const promoted = {
  pool: await inSession(() => db.pool.query('SELECT node || $1 FROM here', [newValue()])),
  read: await inSession(() => orm.raw('SELECT node || ? FROM here', [newValue()])),
  write: await inSession(() => orm.raw('UPDATE here SET node = node RETURNING node || ?', [newValue()])),
  control: await promotedKb(() => {
    const value = newValue()
    holder.read = () => value
  }),
}
await orm.destroy()
console.log(JSON.stringify(promoted))
