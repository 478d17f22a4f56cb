// `sequelize-application.mjs WAY PRIMARY REPLICA`: as application.mjs, with Sequelize. A request has four reads with a join.
// Sequelize writes values into the SQL, so each text is new.
import express from 'express'
import { DataTypes, Op, Sequelize } from 'sequelize'
import { readYourWrites } from 'tidemark/express'
import { attach } from 'tidemark/sequelize'

const [way, primary, replica] = process.argv.slice(2)
const app = express()
const sequelize = new Sequelize(primary, { logging: false, pool: { max: 8 }, dialectOptions: { query_timeout: 10_000 } })
if (way !== 'raw') {
  const db = await attach(sequelize, { replicas: [replica], secret: 'a secret for benchmarks only' })
  app.use(readYourWrites(db))
}

const Note = sequelize.define('note', { owner: DataTypes.INTEGER, body: DataTypes.TEXT }, { timestamps: false })
const parent = Note.belongsTo(Note, { as: 'parent', foreignKey: 'owner' })
let reads = 0
const noteWith = id => Note.findOne({ where: { id, body: { [Op.ne]: `draft ${reads++}` } }, include: parent })

app.get('/:id', async (req, res) => {
  const id = Number(req.params.id)
  for (let i = 1; i <= 3; i++) await noteWith(id + i)
  res.json(await noteWith(id))
})

const server = app.listen(0, '127.0.0.1', () => process.send(server.address().port))
process.on('message', () => process.send(process.cpuUsage())).on('disconnect', () => process.exit())
