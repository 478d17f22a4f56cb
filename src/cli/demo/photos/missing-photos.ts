/** Compares a page with the photos that its reader has posted. */

import type { ServedRows } from '../policies/policies.ts'
import { type AcknowledgedPosts, isSamePhoto, type Post } from './acknowledged-posts.ts'
import type { Missing, MissingPhoto, PhotoRow } from './pages.ts'
import type { Visitor } from './visitor.ts'

/** Photos on a page. */
export const PAGE_SIZE = 12

export function findMissing(
  { author = '', lastPost }: Visitor,
  { rows, mayLack }: ServedRows<PhotoRow>,
  posts: AcknowledgedPosts,
): Missing {
  if (lastPost === undefined) return { newest: undefined, earlier: [] }

  const own = posts.upTo({ id: lastPost.id, author, caption: lastPost.caption })
  const newest = own.at(-1)!
  const describe = ({ caption, isLost }: Post, isReported: boolean): MissingPhoto => ({
    caption,
    isReported,
    isMissed: !isReported && !isLost,
  })
  const isReported = mayLack || lastPost.reportedLost
  return {
    newest: isMissing(newest, rows) ? describe(newest, isReported) : undefined,
    earlier: own
      .slice(-PAGE_SIZE, -1)
      .filter(post => isMissing(post, rows))
      .map(post => describe(post, isReported)),
  }
}

/** Whether a page that should show this photo lacks it. A full page has no room for a photo that is older than all others on it. */
export function isMissing(photo: PhotoRow, rows: readonly PhotoRow[]): boolean {
  const madeRoom = rows.length === PAGE_SIZE && rows.at(-1)!.id > photo.id
  return !madeRoom && !rows.some(row => isSamePhoto(row, photo))
}
