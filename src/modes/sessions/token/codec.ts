/** Signs and checks consistency tokens. See `layout.ts` for the bytes of a token and `history.ts` for its meaning. */
import { createHash, createHmac, randomBytes, timingSafeEqual } from 'node:crypto'
import { LRUCache } from 'lru-cache'
import { ConfigurationError } from '../../../core/support/errors.ts'
import { CLOCK, number } from '../../../core/support/kinds.ts'
import { checkOptions, type Kind, type Kinds } from '../../../core/support/options.ts'
import { type Clock, systemClock } from '../../../core/time/clock.ts'
import type { History } from './history.ts'
import {
  BINDING_BYTES,
  encodeLayout,
  KEY_ID_BYTES,
  MAX_TOKEN_LENGTH,
  readLayout,
  type TokenContent,
  TokenRejectedError,
} from './layout.ts'
import { Signer } from './signer.ts'

/** A signed string of at most 256 characters that carries a session's positions. It needs no escaping in URLs or cookies. */
export type ConsistencyToken = string

export interface TokenCodecOptions {
  /**
   * The signing secret, at least 16 bytes. Of a list, the first secret signs new tokens. Tokens signed with any
   * secret of the list are accepted.
   *
   * To change the secret without rejecting tokens:
   *
   * 1. Deploy `[old, new]` to all processes.
   * 2. Deploy `[new, old]` to all processes.
   * 3. Deploy `[new]` when tokens signed with `old` no longer matter.
   */
  readonly secret: string | readonly string[]
  /** The source of time and timers, which tests can replace with a virtual one. Default: the system clock. */
  readonly clock?: Clock
  /**
   * How far the clocks of the hosts that share the secret may differ. A token is refused as "from the future" when
   * its issue time is further ahead of this host's clock. Milliseconds, default 60 000.
   */
  readonly maxClockSkewMs?: number
}

export interface TokenOptions {
  /** The user or tenant that the token belongs to. A bound token is accepted only for the same user. */
  readonly boundTo?: string | undefined
  /** Accepts tokens that are bound to any user. Needed while the request's user is not known yet. Default false. */
  readonly forAnybody?: boolean
  /** Accepts tokens that were issued in the future. Default false. */
  readonly evenFromFuture?: boolean
  /** The issue time, for a token that must be the same in all processes. Default: now. */
  readonly issuedAt?: number
  /** See `TokenContent.isOfRedirect`. */
  readonly isOfRedirect?: boolean
}

/** Checks the type of the option `secret`. Error messages show only the type of a wrong secret, never its value. */
export const SECRET: Kind = {
  expected: 'a string, or a list of strings',
  fits: value => typeof value === 'string' || Array.isArray(value),
  found: value => `of type ${typeof value}`,
}
const OPTIONS: Kinds<TokenCodecOptions> = { secret: SECRET, clock: CLOCK, maxClockSkewMs: number({ min: 0 }) }

interface Key {
  readonly id: Uint8Array
  readonly secret: Buffer
  readonly signer: Signer
  /** A cache, by user, of the hashes that bind tokens to users. Each request of a user needs the same hash again. */
  readonly bindings: LRUCache<string, Buffer>
}

const MAX_BINDINGS = 1_000
const MAX_VERIFIED_TOKENS = 10_000

/** A token with a valid signature. Its content is decoded only when a client brings the token back, since many never return. */
class VerifiedToken {
  readonly key: Key
  /** See `TokenCodec.noteSeen`. */
  firstSeenAt: number | undefined
  readonly #bytes: Uint8Array
  #content: TokenContent | undefined

  constructor(key: Key, bytes: Uint8Array) {
    this.key = key
    this.#bytes = bytes
  }
  get content(): TokenContent {
    this.#content ??= readLayout(this.#bytes)
    return this.#content
  }
}

const MIN_SECRET_BYTES = 16

/**
 * Issues and checks tokens. The signature is HMAC-SHA-256 (RFC 2104), cut to its first 128 bits and compared in
 * constant time.
 *
 * A token is refused before its content is used if it is malformed, too long, altered, signed with an unknown
 * key, bound to another user, or issued in the future. So a forged token can cause neither a wait nor load on a
 * database.
 */
export class TokenCodec {
  readonly #keys: readonly Key[]
  readonly #clock: Clock
  readonly #maxClockSkewMs: number
  /**
   * Tokens whose signature is known to be valid: those issued here, and those checked before. Clients send the
   * same token with every request until they write again.
   *
   * Caching is safe, because signature and content depend only on the text and the keys, which do not change.
   * The user and the issue time are checked on every use. Refused tokens are not cached, so they cannot
   * displace valid ones.
   *
   * The limit is a size, since the option `max` would allocate all memory at once.
   */
  readonly #verifiedTokens = new LRUCache<ConsistencyToken, VerifiedToken>({
    maxSize: MAX_VERIFIED_TOKENS,
    sizeCalculation: () => 1,
  })

  constructor(options: TokenCodecOptions) {
    checkOptions('TokenCodec', options, OPTIONS, 'secret')
    const secrets = typeof options.secret === 'string' ? [options.secret] : options.secret
    if (secrets.length === 0) throw new ConfigurationError('secret is an empty list; give at least one signing secret')
    this.#keys = secrets.map(deriveKey)
    this.#clock = options.clock ?? systemClock
    this.#maxClockSkewMs = options.maxClockSkewMs ?? 60_000
  }

  /**
   * The signed token for the positions of a session's writes and reads. If they do not fit in a token, the token says
   * "uncertain" instead. That sends the next read to the primary.
   */
  encode(history: History, options: TokenOptions = {}): ConsistencyToken {
    const key = this.#keys[0]!
    const bytes = encodeLayout({
      history,
      issuedAt: options.issuedAt ?? this.now(),
      isOfRedirect: options.isOfRedirect,
      keyId: key.id,
      binding: options.boundTo === undefined ? undefined : bind(key, options.boundTo),
    })
    const token = key.signer.signed(bytes)
    const isKnown = options.issuedAt !== undefined && this.#verifiedTokens.has(token)
    if (!isKnown) this.#verifiedTokens.set(token, new VerifiedToken(key, bytes))
    return token
  }

  /**
   * The positions of the writes and reads that the token carries. Throws {@link TokenRejectedError} when the token is
   * refused, and no other error.
   *
   * A token that is bound to a user is refused for another user, and also when `boundTo` is missing. A token
   * without a binding is accepted for every user.
   */
  decode(token: ConsistencyToken, options: TokenOptions = {}): History {
    return this.open(token, options).history
  }

  /** The time by which tokens are issued, in milliseconds since 1970. */
  now(): number {
    return this.#clock.wallNow()
  }

  /** Returns the time of the first such call for a valid token, or a later one if the cache has dropped the token. */
  noteSeen(token: ConsistencyToken): number {
    const verified = this.#verifiedTokens.get(token) ?? this.#verify(token)
    verified.firstSeenAt ??= this.now()
    return verified.firstSeenAt
  }

  /** What {@link noteSeen} would return now, without noting anything. */
  seenAt(token: ConsistencyToken): number {
    return this.#verifiedTokens.get(token)?.firstSeenAt ?? this.now()
  }

  /** The id of the secret that signs new tokens. */
  get keyId(): Uint8Array {
    return this.#keys[0]!.id
  }

  /** Whether tokens that are signed with the secret of this id are accepted. */
  hasKey(keyId: Uint8Array): boolean {
    return this.#keyOf(keyId) !== undefined
  }

  #keyOf(keyId: Uint8Array): Key | undefined {
    return this.#keys.find(candidate => candidate.id.every((byte, i) => byte === keyId[i]))
  }

  /** Like `decode`, but returns the token's whole content. */
  open(token: ConsistencyToken, options: TokenOptions = {}): TokenContent {
    // JavaScript callers may pass what a parser of query strings or JSON made of the client's text: an array,
    // for example.
    if (typeof token !== 'string')
      throw new TokenRejectedError('malformed', `a token must be a string, not of type ${typeof token}`)
    if (token.length > MAX_TOKEN_LENGTH) {
      throw new TokenRejectedError('oversized', `a token has at most ${MAX_TOKEN_LENGTH} characters, not ${token.length}`)
    }
    const { content, key } = this.#verifiedTokens.get(token) ?? this.#verify(token)
    this.#check(content, key, options)
    return content
  }

  #verify(token: ConsistencyToken): VerifiedToken {
    const bytes = Buffer.from(token, 'base64url')
    // `Buffer.from` ignores invalid characters and spare bits. Without this check, many strings would stand for
    // the same token.
    if (bytes.toString('base64url') !== token) throw new TokenRejectedError('malformed', 'not valid base64url')

    const content = readLayout(bytes)
    const key = this.#keyOf(content.keyId)
    if (key === undefined) throw new TokenRejectedError('unknown-key', 'signed with a secret that this server does not accept')
    if (!timingSafeEqual(Buffer.from(key.signer.signed(bytes)), Buffer.from(token))) {
      throw new TokenRejectedError('bad-signature', 'the signature does not match: the token was altered')
    }

    // A copy: `bytes` belongs to a larger shared buffer, which would otherwise stay in memory with it.
    const verified = new VerifiedToken(key, Uint8Array.from(bytes))
    this.#verifiedTokens.set(token, verified)
    return verified
  }

  #check(content: TokenContent, key: Key, options: TokenOptions): void {
    if (!options.evenFromFuture && content.issuedAt > this.#clock.wallNow() + this.#maxClockSkewMs) {
      throw new TokenRejectedError('from-the-future', 'issued in the future; check the clocks of the hosts that issue tokens')
    }
    if (content.binding === undefined || options.forAnybody) return
    if (options.boundTo === undefined || !timingSafeEqual(bind(key, options.boundTo), content.binding)) {
      throw new TokenRejectedError('other-user', 'the token is bound to another user')
    }
  }
}

function deriveKey(secret: string): Key {
  if (typeof secret !== 'string' || Buffer.byteLength(secret) < MIN_SECRET_BYTES) {
    throw new ConfigurationError(
      `secret must be a string of at least ${MIN_SECRET_BYTES} bytes; make one with: node -p "crypto.randomBytes(32).toString('base64url')"`,
    )
  }
  // The key id is derived from the secret, so changing the secret needs no second setting. The hash does not
  // reveal the secret.
  const id = createHash('sha256').update('tidemark key id\0').update(secret).digest().subarray(0, KEY_ID_BYTES)
  const bytes = Buffer.from(secret)
  return { id, secret: bytes, signer: new Signer(bytes), bindings: new LRUCache({ max: MAX_BINDINGS }) }
}

/** The binding of a token to a user: an HMAC, so that nobody can find a guessable user id from a token. */
function bind(key: Key, boundTo: string): Buffer {
  const known = key.bindings.get(boundTo)
  if (known !== undefined) return known
  // UTF-16 rather than UTF-8: UTF-8 encodes every lone surrogate as the same character, so two users could get
  // one binding.
  const hmac = createHmac('sha256', key.secret).update('tidemark binding\0').update(Buffer.from(boundTo, 'utf16le'))
  const binding = hmac.digest().subarray(0, BINDING_BYTES)
  key.bindings.set(boundTo, binding)
  return binding
}

/**
 * The secret that signs tokens. Without a configured one, calls `warn` and returns a random one. In production
 * it throws `ConfigurationError` instead, because all processes must share the secret, and tokens must outlive
 * a restart.
 */
export function secretOrRandom(
  secret: string | readonly string[] | undefined,
  warn: (message: string) => void,
): string | readonly string[] {
  if (secret !== undefined && secret !== '') return secret
  const advice =
    'pass the `secret` option with at least 16 bytes (the same in all processes), for example `secret: process.env.TIDEMARK_SECRET`'
  if (process.env.NODE_ENV === 'production')
    throw new ConfigurationError(`no secret is configured and NODE_ENV is production: ${advice}`)
  warn(
    `no secret is configured, so a random one is used. All tokens become invalid when this process ends. Outside of development, ${advice}.`,
  )
  return randomBytes(32).toString('base64url')
}
