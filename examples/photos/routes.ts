// Each route shows one strategy. docs/advanced/strategies.md and degraded-pages.md explain them.
import { and, desc, eq } from 'drizzle-orm'
import { drizzle } from 'drizzle-orm/node-postgres'
import { type ErrorRequestHandler, type RequestHandler, Router } from 'express'
import { appliedOn, NotReadyError, notReady, replica, wait } from 'tidemark'
import { sessionOf } from 'tidemark/express'
import type { Tidemark } from 'tidemark/postgres'
import type { Notifier } from './notifier.ts'
import * as pages from './pages.ts'
import { ALBUMS, photos } from './schema.ts'

export function albumRoutes(db: Tidemark): Router {
  const orm = drizzle({ client: db.pool })
  const router = checkedRouter()

  router.post('/albums/:album', async (req, res) => {
    const { album } = req.params
    const caption = String(req.body?.caption ?? '').trim() || 'Untitled'

    const scope = `album:${album}`
    const [photo] = await db.withOptions({ scope }, () => orm.insert(photos).values({ album, caption }).returning())
    if (photo === undefined) throw new Error('the insert returned no row')

    sessionOf(db, req).put(`photo:${album}:${photo.id}`, photo)
    res.redirect(303, `/albums/${album}/${photo.id}`)
  })

  router.get('/albums/:album/:id', async (req, res, next) => {
    const { album, id } = req.params
    const scope = `album:${album}`
    const load = async () => (await orm.select().from(photos).where(isPhoto(album, id)))[0]

    const session = sessionOf(db, req)
    const photo = await db.withOptions({ scope }, () => session.cached(`photo:${album}:${id}`, load))
    if (photo === undefined) return next()

    res.send(pages.photo(photo, { isSyncing: session.freshness === 'cached' }))
  })

  router.get('/albums/:album', async (req, res) => {
    const { album } = req.params
    const scope = `album:${album}`
    const listPhotos = () => orm.select().from(photos).where(eq(photos.album, album)).orderBy(desc(photos.id))

    const ladder = [replica(), wait({ budgetMs: 200 }), notReady({ retryAfterMs: 1_000 })]
    const rows = await db.withOptions({ scope, ladder }, listPhotos)
    res.send(pages.album(album, rows))
  })

  return router
}

export function sharingRoutes(db: Tidemark, notifier: Notifier): Router {
  const orm = drizzle({ client: db.pool })
  const router = checkedRouter()

  router.post('/albums/:album/:id/share', async (req, res, next) => {
    const { album, id } = req.params
    const share = () => orm.update(photos).set({ shared: true }).where(isPhoto(album, id))

    const writePolicy = appliedOn('all', { timeoutMs: 30_000 })
    const { rowCount } = await db.withOptions({ scope: `album:${album}`, writePolicy }, share)
    if (rowCount === 0) return next()

    await notifier.announce(Number(id))
    res.redirect(303, '/notifications')
  })

  router.get('/notifications', (_req, res) => {
    res.send(pages.notifications(notifier.sent))
  })

  router.get('/', async (_req, res) => {
    const newest = () => orm.select().from(photos).orderBy(desc(photos.id)).limit(20)
    const rows = await db.withOptions({ guarantee: 'eventual' }, newest)
    res.send(pages.feed(rows))
  })

  return router
}

export const notFoundPage: RequestHandler = (_req, res) => {
  res.status(404).send(pages.notFound())
}

export const notReadyPage: ErrorRequestHandler = (error, _req, res, next) => {
  const refusal = NotReadyError.find(error)
  if (refusal === undefined) return next(error)

  // Browsers ignore Retry-After, but obey Refresh.
  const seconds = Math.ceil(refusal.retryAfterMs / 1_000)
  res.status(503).set({ 'Retry-After': seconds, Refresh: seconds }).send(pages.notReady())
}

/** Express's own page would show the stack, and Drizzle's errors contain the SQL. */
export const errorPage: ErrorRequestHandler = (error, _req, res, next) => {
  if (res.headersSent) return next(error)
  if (error.status >= 400 && error.status < 500)
    return void res.status(error.status).send(pages.badRequest('The address or the form is malformed.'))

  console.error(error)
  res.status(500).send(pages.failed())
}

/** PostgreSQL cannot store a null character. */
export const checkCaption: RequestHandler = (req, res, next) => {
  if (!String(req.body?.caption).includes('\0')) return next()
  res.status(400).send(pages.badRequest('A caption cannot contain a null character. Nothing was saved.'))
}

/** An unknown album or a malformed id ends in a 404. */
function checkedRouter(): Router {
  return Router()
    .param('album', (_req, _res, next, album) => next(ALBUMS.includes(album) ? undefined : 'route'))
    .param('id', (_req, _res, next, id) => next(/^\d{1,9}$/.test(id) ? undefined : 'route'))
}

function isPhoto(album: string, id: string) {
  return and(eq(photos.album, album), eq(photos.id, Number(id)))
}
