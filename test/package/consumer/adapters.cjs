// The adapters from CommonJS, where mysql2 is not installed. The process must end once the ORMs are closed.
// Arguments: the URLs of a primary, and of a replica that has the empty table `photos` and replays nothing.
const assert = require('node:assert/strict')
const { fastest } = require('tidemark')
const forKnex = require('tidemark/knex')
const forSequelize = require('tidemark/sequelize')
const forTypeorm = require('tidemark/typeorm')

assert.throws(() => require.resolve('mysql2'), { code: 'MODULE_NOT_FOUND' })
assert.equal(require.cache[require.resolve('pg')], undefined, 'the entry points load no driver')

const [primary, ...replicas] = process.argv.slice(2)
const options = {
  replicas,
  ladder: [fastest({ maxLagMs: 3_600_000 })],
  guarantee: 'read-your-writes',
  secret: 'of this check only',
}

async function checkRouting(db, query) {
  const read = session => session.run(() => query('select caption from photos'))
  const author = db.session()
  await author.run(() => query("insert into photos values ('low tide')"))

  const deadline = Date.now() + 30_000
  while ((await read(db.session())).length > 0) assert.ok(Date.now() < deadline, 'the replica serves everybody else')
  assert.notDeepEqual(await read(author), [], 'the author sees the write')
}

async function main() {
  const knex = require('knex')({ client: 'pg', connection: primary })
  await checkRouting(await forKnex.attach(knex, options), text => knex.raw(text).then(({ rows }) => rows))
  await knex.destroy()

  const { Sequelize } = require('sequelize')
  const sequelize = new Sequelize(primary, { logging: false })
  await checkRouting(await forSequelize.attach(sequelize, options), text => sequelize.query(text).then(([rows]) => rows))
  await sequelize.close()

  const { DataSource } = require('typeorm')
  const source = await new DataSource({ type: 'postgres', url: primary }).initialize()
  await checkRouting(await forTypeorm.attach(source, options), text => source.query(text))
  await source.destroy()
}

void main()
