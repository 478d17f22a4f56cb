// A buyer orders, the payment provider calls a webhook, and the buyer comes back. Neither has the other's token.
// It needs this table: create table orders (id serial primary key, paid boolean not null default false)
import { createServer } from 'node:http'
import express, { type RequestHandler } from 'express'
import { readYourWrites } from 'tidemark/express'
import { db, listen } from '../common.js'

async function findOrder(id: unknown) {
  const { rows } = await db.pool.query('select * from orders where id = $1', [id])
  return rows[0] ?? null
}

/** A real webhook checks the provider's signature first. */
const markAsPaid: RequestHandler = async (req, res) => {
  const order = await findOrder(req.body.order)
  if (order !== null) await db.pool.query('update orders set paid = true where id = $1', [order.id])
  res.sendStatus(order === null ? 404 : 204)
}

const showOrder: RequestHandler = async (req, res) => {
  res.json(await findOrder(req.params.id))
}

const app = express()
app.use(readYourWrites(db))
app.post('/webhooks/paid', express.json(), markAsPaid)
app.get('/orders/:id/thanks', readYourWrites(db, { guarantee: 'latest' }), showOrder)
app.get('/orders/:id', showOrder)
app.post('/orders', async (_req, res) => {
  res.json((await db.pool.query('insert into orders default values returning *')).rows[0])
})

listen(createServer(app))
