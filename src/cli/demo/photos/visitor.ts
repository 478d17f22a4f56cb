/**
 * The photo application's two cookies: the visitor's id as an author, and the visitor's last post.
 *
 * The second cookie detects a missed write. The response that acknowledges a post sets it. So a visitor with this cookie knows
 * that the photo is stored. A page without the photo then breaks the guarantee.
 */
import { randomBytes } from 'node:crypto'
import type { IncomingMessage, ServerResponse } from 'node:http'
import { queryOf } from '../web/respond.ts'

export const MAX_CAPTION_LENGTH = 80
const AUTHOR_COOKIE = 'tidemark-demo-author'
const LAST_POST_COOKIE = 'tidemark-demo-last-post'
/**
 * The attributes of both cookies. Without a path, a browser sends a cookie only to URLs in the same folder. So each
 * policy has cookies of its own.
 */
const ATTRIBUTES = 'HttpOnly; SameSite=Lax'
/** Begins both cookies' values. A browser keeps the cookies of earlier runs, whose photos would count as missing. */
const RUN_PREFIX = `${randomBytes(4).toString('hex')}.`

export interface LastPost {
  /** The server that took the post. `null`: each of several regions has its own. */
  readonly primary: string | null
  readonly id: number
  readonly caption: string
  /** Whether the photo was missing and the author got a report that it may be lost. */
  readonly reportedLost: boolean
}

export interface Visitor {
  /** `undefined` for a follower. */
  readonly author: string | undefined
  readonly lastPost: LastPost | undefined
}

export function visitorOf(req: IncomingMessage): Visitor {
  const cookies = new Map<string, string>()
  for (const pair of (req.headers.cookie ?? '').split(';')) {
    const [name = '', value = ''] = pair.trim().split('=', 2)
    if (value.startsWith(RUN_PREFIX)) cookies.set(name, value.slice(RUN_PREFIX.length))
  }

  const author = cookies.get(AUTHOR_COOKIE)
  return {
    author: author !== undefined && /^[0-9a-f]{16}$/.test(author) ? author : undefined,
    lastPost: readLastPost(cookies.get(LAST_POST_COOKIE)),
  }
}

/** Whether the request stands for one from another device of the same visitor. */
export function isSecondDevice(req: IncomingMessage): boolean {
  return queryOf(req).get('device') === 'second'
}

/** Returns the id under which the visitor posts photos. A new visitor gets a cookie with a new id. */
export function authorOf(req: IncomingMessage, res: ServerResponse): string {
  const { author } = visitorOf(req)
  if (author !== undefined) return author
  const fresh = randomBytes(8).toString('hex')
  res.appendHeader('Set-Cookie', `${AUTHOR_COOKIE}=${RUN_PREFIX}${fresh}; ${ATTRIBUTES}`)
  return fresh
}

export function rememberPost(res: ServerResponse, { primary, id, caption, reportedLost }: LastPost): void {
  const value = encodeURIComponent(JSON.stringify([primary, id, caption, reportedLost]))
  res.appendHeader('Set-Cookie', `${LAST_POST_COOKIE}=${RUN_PREFIX}${value}; ${ATTRIBUTES}`)
}

/**
 * Reads the cookie that {@link rememberPost} writes. A visitor can forge the cookie. So an invalid value counts as no cookie.
 */
function readLastPost(value: string | undefined): LastPost | undefined {
  try {
    const [primary, id, caption, reportedLost] = JSON.parse(decodeURIComponent(value ?? '')) as unknown[]
    if (!Number.isSafeInteger(id) || typeof caption !== 'string') return undefined
    return {
      primary: typeof primary === 'string' ? primary : null,
      id: id as number,
      caption: caption.slice(0, MAX_CAPTION_LENGTH),
      reportedLost: reportedLost === true,
    }
  } catch {
    return undefined
  }
}
