import { redirect } from '@sveltejs/kit'
import { type Handle, sequence } from '@sveltejs/kit/hooks'
import { tokenExchange } from 'tidemark/http'
import { db } from './lib/db.ts'

const open = tokenExchange(db)

const readYourWrites: Handle = ({ event, resolve }) => {
  const { request, url, cookies } = event
  const exchange = open(request.headers, { method: request.method, overTls: url.protocol === 'https:' })
  return exchange.handle(() => resolve(event), cookies.set)
}

/** Signs in whoever gives a name. A real application checks a password or a provider's answer here. */
const authenticate: Handle = async ({ event, resolve }) => {
  if (event.url.pathname === '/sign-in' && event.request.method === 'POST') {
    const [id, form] = [crypto.randomUUID(), await event.request.formData()]
    await db.pool.query('insert into logins values ($1, $2)', [id, form.get('name')])
    event.cookies.set('login', id, { path: '/' })
    redirect(303, '/me')
  }
  const { rows } = await db.pool.query('select name from logins where id = $1', [event.cookies.get('login')])
  event.locals.user = rows[0]?.name
  return event.locals.user === undefined ? new Response('Sign in first', { status: 401 }) : resolve(event)
}

// Tidemark comes first, since authentication reads and writes, too.
export const handle = sequence(readYourWrites, authenticate)
