/** Express and Sequelize. A request has four reads with a join. Sequelize writes values into the SQL, so each text is new. */
import express from 'express'
import { DataTypes, Op, Sequelize } from 'sequelize'
import { attach } from 'tidemark/sequelize'
import { POOL } from '../../operations.mjs'
import { PLAIN } from '../protocol.ts'
import { AWAKE, args, serveHttp } from './serve.ts'

const { mode, primary, replicas } = args
const { max, query_timeout } = POOL
const sequelize = new Sequelize(primary, { logging: false, pool: { max }, dialectOptions: { query_timeout } })

const app = express()
const db = mode === PLAIN ? undefined : await attach(sequelize, { replicas, ...AWAKE })

const Note = sequelize.define('note', { owner: DataTypes.INTEGER, body: DataTypes.TEXT }, { timestamps: false })
const parent = Note.belongsTo(Note, { as: 'parent', foreignKey: 'owner' })
let reads = 0
const noteWith = (id: number) => Note.findOne({ where: { id, body: { [Op.ne]: `draft ${reads++}` } }, include: parent })

app.get('/:id', async (req, res) => {
  const id = Number(req.params.id)
  for (let i = 1; i <= 3; i++) await noteWith(id + i)
  res.json(await noteWith(id))
})

await serveHttp(app, db)
