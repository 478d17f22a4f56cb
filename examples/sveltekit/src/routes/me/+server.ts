import type { RequestHandler } from '@sveltejs/kit'
import { db } from '../../lib/db.ts'

export const GET: RequestHandler = async ({ locals }) => {
  const { rows } = await db.pool.query('select text from notes where name = $1', [locals.user])
  return Response.json({ user: locals.user, notes: rows.map(row => row.text), server: db.currentSession?.lastOutcome?.rung })
}
