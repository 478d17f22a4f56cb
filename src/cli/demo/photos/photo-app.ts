/**
 * The demo's photo-sharing application. Visitors post photos, and look at their own profile and at the feed of all photos. The
 * code is the same under each policy (the rule that decides which server answers a read).
 */
import type { IncomingMessage, ServerResponse } from 'node:http'
import type { ReadRoute, ServedRows, Store } from '../policies/policies.ts'
import type { Scoreboard } from '../policies/scoreboard.ts'
import type { Html } from '../web/html.ts'
import { readForm, redirect, sendHtml, sendUnavailable } from '../web/respond.ts'
import type { AcknowledgedPosts } from './acknowledged-posts.ts'
import type { LastProfiles } from './last-profiles.ts'
import { findMissing, isMissing, PAGE_SIZE } from './missing-photos.ts'
import { type NoticeName, noticeOf, withNotice } from './notices.ts'
import { outageOf } from './outage.ts'
import { failurePage, feedPage, type LossTexts, type PhotoRow, profilePage, type Shown } from './pages.ts'
import { authorOf, isSecondDevice, MAX_CAPTION_LENGTH, rememberPost, visitorOf } from './visitor.ts'

/** The key of an author's profile in her session cache. */
const PROFILE_KEY = 'profile'
const LOST_IN_FAILOVER: LossTexts = {
  verdict: 'Your photo was lost in the failover',
  earlier: 'Lost in the failover',
  tile: 'lost',
}

export interface PhotoAppContext {
  /** The policy's name. */
  readonly policy: string
  readonly scoreboard: Scoreboard
  /** Returns the primary, which can change during a read. `undefined`: each of several regions has its own. */
  readonly primary: (() => string) | undefined
  readonly posts: AcknowledgedPosts
  /** The table of photos. */
  readonly table: string
  /** Whether a node is in the reader's region. Default: all are. */
  readonly isLocal?: (node: string) => boolean
  /** The URL of the visitor's own profile. The browser goes there after a post. Default: `me`. */
  readonly profile?: string
  /** What the page says of a missing photo that is lost, or that Tidemark has reported. Default: lost in the failover. */
  readonly lossTexts?: LossTexts
  /** Returns the profile's sentence about which server answered, and why. Default: it has none. */
  readonly explain?: (route: ReadRoute) => string
  /** Lets a post fill the session cache. Default: only reads fill it. */
  readonly lastProfiles?: LastProfiles<PhotoRow>
}

export type Route = (req: IncomingMessage, res: ServerResponse, store: Store, context: PhotoAppContext) => Promise<void>

/** Handlers by method and path. */
export const photoRoutes: Readonly<Record<string, Route>> = {
  'POST /photos': postPhoto,
  'GET /me': showProfile,
  'GET /feed': showFeed,
}

async function postPhoto(req: IncomingMessage, res: ServerResponse, store: Store, context: PhotoAppContext) {
  const { policy, scoreboard } = context
  const caption = await captionOf(req, res)
  if (caption === undefined) return
  const author = authorOf(req, res)
  const sql = `insert into ${context.table} (author, caption) values ($1, $2) returning id`
  const startedAt = performance.now()
  const written = await answered(() => store.write<{ id: number }>(sql, [author, caption]), 'Your post failed', res, context)
  if (written === undefined) return
  scoreboard.wrote(policy, performance.now() - startedAt)

  const { id } = written[0]!
  context.posts.add({ id, author, caption })
  cacheProfile(req, { id, author, caption }, store, context)
  rememberPost(res, { primary: context.primary?.() ?? null, id, caption, reportedLost: false })
  redirect(res, withNotice(context.profile ?? 'me', noticeFor(store.unmetWritePolicy?.())))
}

function noticeFor(unmetWritePolicy: string | undefined): NoticeName | undefined {
  if (unmetWritePolicy?.startsWith('quorum')) return 'no-quorum'
  return unmetWritePolicy === 'appliedOn(all)' ? 'not-everywhere' : undefined
}

/** Puts the author's next profile into the session cache, unless the last one that she saw lacks her previous post. */
function cacheProfile(req: IncomingMessage, posted: PhotoRow, store: Store, { lastProfiles, primary }: PhotoAppContext) {
  const earlier = lastProfiles?.take(posted.author, primary?.())
  const { lastPost } = visitorOf(req)
  if (earlier === undefined || (lastPost !== undefined && isMissing({ ...lastPost, author: posted.author }, earlier))) return

  // A read that ran during the post may already show the new photo.
  const others = earlier.filter(({ id }) => id !== posted.id)
  store.put?.(PROFILE_KEY, [posted, ...others].slice(0, PAGE_SIZE))
}

/** Reads the caption from the visitor's form. If it is empty or too long, tells the visitor, and resolves to `undefined`. */
export async function captionOf(req: IncomingMessage, res: ServerResponse): Promise<string | undefined> {
  const caption = (await readForm(req)).get('caption')?.trim() ?? ''
  // `length` counts UTF-16 units, like the browser's `maxlength`. PostgreSQL cannot store a null character.
  if (caption !== '' && caption.length <= MAX_CAPTION_LENGTH && !caption.includes('\0')) return caption
  sendHtml(res, failurePage('Nothing was saved', `a caption needs 1 to ${MAX_CAPTION_LENGTH} characters besides spaces`), 400)
  return undefined
}

async function showProfile(req: IncomingMessage, res: ServerResponse, store: Store, context: PhotoAppContext) {
  const author = authorOf(req, res)
  const sql = `select id, author, caption from ${context.table} where author = $1 order by id desc limit $2`

  async function read() {
    // The cache is left out, so that the second device shows what the guarantee alone promises.
    if (isSecondDevice(req)) return store.read<PhotoRow>(sql, [author, PAGE_SIZE])

    const primary = context.primary?.()
    const served = await store.read<PhotoRow>(sql, [author, PAGE_SIZE], PROFILE_KEY)
    context.lastProfiles?.remember(author, served.rows, primary)
    return served
  }
  await show(req, res, context, read, profilePage)
}

async function showFeed(req: IncomingMessage, res: ServerResponse, store: Store, context: PhotoAppContext) {
  const sql = `select id, author, caption from ${context.table} order by id desc limit $1`
  await show(req, res, context, () => store.read<PhotoRow>(sql, [PAGE_SIZE]), feedPage)
}

async function show(
  req: IncomingMessage,
  res: ServerResponse,
  context: PhotoAppContext,
  read: () => Promise<ServedRows<PhotoRow>>,
  page: (shown: Shown) => Html,
) {
  const { policy, scoreboard, primary, isLocal = () => true, lossTexts = LOST_IN_FAILOVER } = context
  const visitor = visitorOf(req)
  const own = visitor.lastPost
  const startedAt = performance.now()
  const answer = await answered(read, 'This read failed', res, context)
  if (answer === undefined) return

  const { rows, node, mayLack, token } = answer
  const elapsedMs = performance.now() - startedAt
  if (own !== undefined && primary !== undefined && own.primary !== primary()) await context.posts.audited
  const missing = findMissing(visitor, answer, context.posts)
  // Tidemark reports a lost write once, so the cookie remembers the report.
  if (own?.reportedLost === false && missing.newest?.isReported) rememberPost(res, { ...own, reportedLost: true })

  const onPrimary = node === primary?.()
  const missed = [missing.newest, ...missing.earlier].some(photo => photo?.isMissed)
  const hasPosted = own !== undefined
  const served = { node, onPrimary, elapsedMs }
  const reader = { byAuthor: hasPosted, onSecondDevice: isSecondDevice(req) }
  scoreboard.read(policy, { ...served, ...reader, missed, lossReported: mayLack, isLocal: isLocal(node) })

  const texts = {
    lossTexts,
    notice: noticeOf(req),
    why: context.explain?.(answer),
    whyMissing: explainMiss(req, node, context),
  }
  sendHtml(res, page({ photos: rows, missing, hasPosted, token, ...texts, ...served }))
}

/** Why `node` may lack the visitor's last photo. */
function explainMiss(req: IncomingMessage, node: string, { policy }: PhotoAppContext): string {
  if (policy === 'tidemark' && isSecondDevice(req)) return 'This device lacks her token. A token store would share it.'
  return `${node} has not applied it yet.`
}

/**
 * Runs `run`, a read or write in the database, and resolves to its result. If the cluster cannot serve it now, this
 * function counts the failure, tells the visitor, and resolves to `undefined`.
 */
export async function answered<R>(
  run: () => Promise<R>,
  what: string,
  res: ServerResponse,
  { policy, scoreboard }: PhotoAppContext,
) {
  try {
    return await run()
  } catch (error) {
    scoreboard.failed(policy)
    const reason = outageOf(error)
    if (reason === undefined) throw error
    sendUnavailable(res, failurePage(what, reason))
    return undefined
  }
}
