// Uses and closes at most one instance of each pair. It exits only if no connection is left, since none has an idle timeout.
import knex from 'knex'
import { Sequelize } from 'sequelize'
import { DataSource } from 'typeorm'

const { engine, urls, options } = JSON.parse(process.argv[2])

const ORMS = {
  knex: {
    create: connection => knex({ client: engine === 'mysql' ? 'mysql2' : 'pg', connection, pool: { min: 2, max: 2 } }),
    use: orm => orm('notes').then(() => orm.destroy()),
  },
  sequelize: {
    create: url => new Sequelize(url, { logging: false, pool: { min: 2, max: 2 } }),
    use: orm => orm.query('SELECT id FROM notes').then(() => orm.close()),
  },
  typeorm: {
    create: url => new DataSource({ type: engine, url, extra: engine === 'mysql' ? {} : { min: 2 } }),
    use: orm => orm.initialize().then(() => orm.destroy()),
  },
}

for (const [name, { create, use }] of Object.entries(ORMS)) {
  const { attach } = await import(`tidemark/${name}`)

  for (const used of ['writer', 'reader', 'neither']) {
    const [writer, reader] = urls.map(create)
    await attach(writer, { ...options, logger: { warn() {} }, readers: [reader] })
    if (used !== 'neither') await use({ writer, reader }[used])
  }
}
console.log('done')
