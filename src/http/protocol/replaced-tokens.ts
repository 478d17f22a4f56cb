/**
 * Decides which of the client's tokens a response removes. `carrier.ts` explains why removing a token is safe.
 *
 * **Known limit:** a response to Ann is under way while more than eight other users come and go in the same browser.
 */

import type { Session } from '../../modes/sessions/session/session.ts'
import { sameHistory } from '../../modes/sessions/token/history.ts'
import type { TokenContent } from '../../modes/sessions/token/layout.ts'
import { isIncluded, isOfAnotherUser, readToken, sameAudience } from './carrier.ts'

/**
 * How many tokens of other users and other databases may stay in a client. They take about a kilobyte. Servers refuse requests with
 * more than 8 to 16 KB of headers (status 431), and then the browser could not use the site any more.
 */
const MAX_OF_OTHERS = 8

/**
 * Returns one token that combines all tokens of a request, for the response if the request has added nothing to its
 * session. With a single token, the client's next requests are shorter. `undefined`: combining gains nothing.
 */
export function combinedToken(session: Session, received: readonly string[]): string | undefined {
  // A session without a user must not combine a user's tokens. The result would not be bound to the user. So at
  // the user's next request, it would not prove that all of the user's writes are known. These tokens wait for
  // that request.
  if (received.length < 2 || session.clientTokens.isOfSomebody || session.causal.isEmpty) return undefined
  const issued = session.clientTokens.forClient()
  const wanted = readToken(issued)
  // An uncertain session always issues a new token. A received token may look the same, but stand for another write of
  // unknown position. A concurrent response may find the position of only one of the two writes.
  if (wanted === undefined || wanted.history.uncertain) return issued

  // If one received token already says everything, it stays and none is issued. Otherwise each of several
  // concurrent requests would issue a new token, and the client would never get down to one.
  //
  // Only accepted tokens qualify. A refused one may be forged, and the client would be left with a token that
  // is always refused.
  const sufficient = session.clientTokens.accepted.filter(text => {
    const content = readToken(text)
    return (
      content !== undefined &&
      sameAudience(content, wanted) &&
      sameHistory(content.history, wanted.history) &&
      content.issuedAt <= wanted.issuedAt
    )
  })
  return sufficient.sort()[0] ?? issued
}

/**
 * The tokens of a request that the new token `issued` replaces. These are the tokens that the session has
 * accepted, and the refused ones, which the client would otherwise send for ever.
 *
 * Tokens of other users stay, up to {@link MAX_OF_OTHERS}, for when those users come back. They stay even if
 * `issued` includes their positions, because `issued` is refused for those users. Tokens with an unknown key
 * stay within the same bound: they may belong to another database that uses the same cookie name.
 */
export function tokensReplacedBy(session: Session, issued: string, received: readonly string[]): readonly string[] {
  const replaced = received.filter(text => text !== issued)
  const isJoined = (text: string) => session.clientTokens.accepted.includes(text)
  // The usual case: the session has accepted all tokens, and none is bound to another user.
  if (!session.clientTokens.isOfSomebody && replaced.every(isJoined)) return replaced

  const own = readToken(issued)
  const ofOthers = new Map<string, TokenContent>()
  for (const text of replaced) {
    const content = readToken(text)
    if (content === undefined || own === undefined) continue
    if (isOfAnotherKey(session, content)) ofOthers.set(text, content)
    if (!isOfAnotherUser(content, own)) continue
    // A session without a user has also accepted the tokens of users. They stay if `issued` includes their positions,
    // even if they are uncertain. Otherwise this session has reported a lost write of theirs, and they must not cause
    // that again.
    const certain = { ...content, history: { ...content.history, uncertain: false } }
    if (!isJoined(text) || isIncluded(certain, own)) ofOthers.set(text, content)
  }

  const staying = newestUsers(ofOthers)
  return replaced.filter(text => !staying.has(text))
}

/**
 * The tokens to remove when the session's user logs out: all that could include a write of that user. Only tokens that are
 * bound to another user, and those of another database, stay.
 */
export function tokensEndedBy(session: Session, received: readonly string[]): readonly string[] {
  const own = readToken(session.token())
  return received.filter(text => {
    const old = readToken(text)
    return old === undefined || own === undefined || !(isOfAnotherUser(old, own) || isOfAnotherKey(session, old))
  })
}

/** Whether a token is signed with a secret that the session's database does not have. */
function isOfAnotherKey(session: Session, { keyId }: TokenContent): boolean {
  return !session.codec.hasKey(keyId)
}

/**
 * Returns the tokens of the most recent users, as many as {@link MAX_OF_OTHERS} allows. A user's tokens stay together
 * or go together.
 *
 * A user who comes back without any token is safe, because the next read goes to the primary. But a user with only
 * one of two tokens would seem to have all, and a read could miss a write.
 */
function newestUsers(tokens: ReadonlyMap<string, TokenContent>): ReadonlySet<string> {
  const users = new Map<string, string[]>()
  const newestFirst = [...tokens].sort(([, a], [, b]) => b.issuedAt - a.issuedAt)
  for (const [text, { keyId, binding }] of newestFirst) {
    const user = `${keyId} ${binding}`
    users.set(user, [...(users.get(user) ?? []), text])
  }
  const staying = new Set<string>()
  for (const texts of users.values()) {
    if (staying.size + texts.length > MAX_OF_OTHERS) break
    for (const text of texts) staying.add(text)
  }
  return staying
}
