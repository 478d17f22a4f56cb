import type { IncomingMessage, ServerResponse } from 'node:http'
import { answered, captionOf, type PhotoAppContext } from '../photo-app.js'
import type { Store } from '../policies.js'
import { redirect } from '../respond.js'
import { rememberPost, visitorOf } from '../visitor.js'

/**
 * Changes the caption of the visitor's newest photo, in the region where the visitor is now. If the photo has not arrived
 * there, nothing changes.
 */
export async function changeCaption(
  req: IncomingMessage,
  res: ServerResponse,
  store: Store,
  context: PhotoAppContext,
): Promise<void> {
  const caption = await captionOf(req, res)
  if (caption === undefined) return

  const { lastPost } = visitorOf(req)
  if (lastPost !== undefined) {
    const sql = `update ${context.table} set caption = $1 where id = $2 returning id`
    const startedAt = performance.now()
    const changed = await answered(() => store.write(sql, [caption, lastPost.id]), 'The caption stays', res, context)
    if (changed === undefined) return
    context.scoreboard.wrote(context.policy, performance.now() - startedAt)
    if (changed.length > 0) rememberPost(res, { ...lastPost, caption })
  }

  redirect(res, context.profile ?? 'me')
}
