import type { IncomingMessage, ServerResponse } from 'node:http'
import { withNotice } from '../photos/notices.ts'
import { answered, captionOf, type PhotoAppContext } from '../photos/photo-app.ts'
import { rememberPost, visitorOf } from '../photos/visitor.ts'
import type { Store } from '../policies/policies.ts'
import { redirect } from '../web/respond.ts'

/**
 * Changes the caption of the visitor's newest photo, in the region where the visitor is now. If the photo has not arrived
 * there, nothing changes, and the next page says so.
 */
export async function changeCaption(
  req: IncomingMessage,
  res: ServerResponse,
  store: Store,
  context: PhotoAppContext,
): Promise<void> {
  const caption = await captionOf(req, res)
  if (caption === undefined) return

  const { policy, scoreboard, table, profile = 'me' } = context
  const { author, lastPost } = visitorOf(req)
  if (author === undefined || lastPost === undefined) return redirect(res, withNotice(profile, 'no-photo'))

  const sql = `update ${table} set caption = $1 where id = $2 returning id`
  const startedAt = performance.now()
  const changed = await answered(() => store.write(sql, [caption, lastPost.id]), 'The caption stays', res, context)
  if (changed === undefined) return
  if (changed.length === 0) {
    scoreboard.failed(policy)
    return redirect(res, withNotice(profile, 'not-arrived'))
  }

  scoreboard.wrote(policy, performance.now() - startedAt)
  context.posts.add({ id: lastPost.id, author, caption })
  rememberPost(res, { ...lastPost, caption })
  redirect(res, profile)
}
