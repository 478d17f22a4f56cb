import { defineEventHandler, readBody } from 'h3'
import { db } from '../db.mjs'

export default defineEventHandler(async event => {
  if (event.method === 'POST') await db.pool.query('insert into notes values ($1)', [(await readBody(event)).body])

  const { rows } = await db.pool.query('select body from notes')
  return rows.map(({ body }) => body)
})
