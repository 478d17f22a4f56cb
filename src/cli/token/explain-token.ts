import type { TokenRejection } from '../../core/events/events.ts'
import type { Position, PositionEntry } from '../../core/position/position.ts'
import { formatLsn } from '../../engines/postgres/server/wal/lsn.ts'
import { TokenCodec } from '../../modes/sessions/token/codec.ts'
import { MAX_TOKEN_LENGTH, readLayout, TokenRejectedError } from '../../modes/sessions/token/layout.ts'

/** A position in a token. `system`, `timeline` and `lsn` are set only if the position is one of PostgreSQL. */
export interface TokenPosition {
  readonly lineage: string
  readonly system?: string
  readonly timeline?: number
  readonly lsn?: string
  /** Decimal text, since a JSON number cannot hold 64 bits. */
  readonly offset: string
}

export type Verification =
  | { readonly signature: 'not-checked' }
  | { readonly signature: 'valid' }
  | { readonly signature: 'refused'; readonly reason: TokenRejection; readonly message: string }

/** The content of a token, and the result of checking its signature. */
export type ExplainedToken = Verification & {
  readonly version: number
  readonly keyId: string
  readonly issuedAt: string
  readonly ageMs: number
  readonly bound: boolean
  readonly uncertain: boolean
  readonly writes: readonly TokenPosition[]
  readonly reads: readonly TokenPosition[]
}

export interface ExplainOptions {
  /** Without a secret, the signature is not checked. */
  readonly secret?: string | undefined
  /** The user that the token should be bound to. */
  readonly user?: string | undefined
  /** Milliseconds since 1970. */
  readonly now: number
}

/**
 * Decodes a token. A wrong signature is part of the result, not an error. Throws {@link TokenRejectedError} if the text is not a
 * token, and `ConfigurationError` if the secret is invalid.
 */
export function explainToken(token: string, { secret, user, now }: ExplainOptions): ExplainedToken {
  const bytes = bytesOf(token)
  const content = readLayout(bytes)
  const { history, issuedAt, keyId, binding } = content
  return {
    version: bytes[0]!,
    keyId: Buffer.from(keyId).toString('hex'),
    issuedAt: new Date(issuedAt).toISOString(),
    ageMs: now - issuedAt,
    bound: binding !== undefined,
    uncertain: history.uncertain,
    writes: positionsOf(history.writes),
    reads: positionsOf(history.reads),
    ...verify(token, secret, user),
  }
}

function bytesOf(token: string): Uint8Array {
  if (token.length > MAX_TOKEN_LENGTH) {
    throw new TokenRejectedError('oversized', `a token has at most ${MAX_TOKEN_LENGTH} characters, this has ${token.length}`)
  }
  if (!/^[\w-]+$/.test(token)) throw new TokenRejectedError('malformed', 'a token consists of letters, digits, "-" and "_"')
  return Buffer.from(token, 'base64url')
}

function verify(token: string, secret: string | undefined, user: string | undefined): Verification {
  if (secret === undefined) return { signature: 'not-checked' }
  try {
    new TokenCodec({ secret }).decode(token, { boundTo: user })
    return { signature: 'valid' }
  } catch (error) {
    if (!(error instanceof TokenRejectedError)) throw error
    // `decode` compares the user after everything else. Without --user, a token for any user is valid.
    if (error.reason === 'other-user' && user === undefined) return { signature: 'valid' }
    return { signature: 'refused', reason: error.reason, message: error.message }
  }
}

function positionsOf(position: Position): TokenPosition[] {
  return position.entries.map(positionOf)
}

/**
 * Describes one position of a token. `lineage` names the log: for PostgreSQL it is `<system id>/<timeline>`. Other
 * databases use other names.
 */
function positionOf({ lineage, offset }: PositionEntry): TokenPosition {
  const [, system, timeline] = /^(\d+)\/(\d+(?:\.\d+)?)$/.exec(lineage) ?? []
  if (system === undefined) return { lineage, offset: String(offset) }
  return { lineage, system, timeline: Number(timeline), lsn: formatLsn(offset), offset: String(offset) }
}
