import { type RequestHandler, redirect } from '@sveltejs/kit'
import { db } from '../../lib/db.ts'

export const POST: RequestHandler = async ({ locals, request }) => {
  await db.pool.query('insert into notes values ($1, $2)', [locals.user, (await request.formData()).get('text')])
  redirect(303, '/me')
}
