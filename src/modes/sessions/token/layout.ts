/**
 * The bytes of a token. This file uses no cryptography and no Node module, so browsers can decode tokens, too.
 *
 *   byte  0      version (1)
 *   byte  1      flags: 1 = uncertain, 2 = bound to a user, 4 = of a redirect
 *   bytes 2-5    key id
 *   bytes 6-11   issue time, milliseconds since 1970, 48 bits
 *   [8 bytes]    binding to a user or tenant, only with flag 2
 *   byte         number of timelines, then each timeline: one byte tag (0 = text, 1 = two integers) and its bytes
 *   sections     each: type (1 byte), number of entries (1 byte), entries
 *                type 1 writes, type 2 reads: entry = timeline index (1 byte) + offset (8 bytes, big endian)
 *                type 3 marks of scopes: entry = timeline index (1 byte) + scope (4 bytes) + offset (8 bytes)
 *                type 4 late writes: one entry = the time until which they may happen, as the issue time; always last
 *                types 5-127 are reserved for later versions
 *   last 16      signature: HMAC-SHA-256 over all bytes before it, first 128 bits
 *
 * A timeline is one history of a log: each failover begins a new one. A mark is a position that includes the session's
 * writes to one scope (a key, object or table).
 *
 * A reader that finds an unknown flag or section must treat the session as *uncertain*, which sends its next read to the
 * primary. If it ignored them, it could ignore a write that the session must see.
 */

import type { TokenRejection } from '../../../core/events/events.ts'
import { MAX_TIMELINE_BYTES, Position, type PositionEntry } from '../../../core/position/position.ts'
import type { ScopeId } from '../../../core/position/scope-id.ts'
import { splitTimeline } from '../../../core/position/timeline.ts'
import { TidemarkError } from '../../../core/support/errors.ts'
import { RecentMap } from '../../../core/support/recent-map.ts'
import { allWrites, type History, UNCERTAIN_HISTORY, withMarks } from './history.ts'
import { placeholdersFor } from './overflow.ts'
import { joinMarks, type Marks } from './scope.ts'

export const TOKEN_VERSION = 1
export const SIGNATURE_BYTES = 16
export const BINDING_BYTES = 8
export const KEY_ID_BYTES = 4
/** The greatest length of a token that is issued or accepted, in characters. */
export const MAX_TOKEN_LENGTH = 256
export const MAX_TOKEN_BYTES = (MAX_TOKEN_LENGTH / 4) * 3
/**
 * How many histories of one log a token can name. Each failover begins a new history. With more than this, the token
 * says "uncertain" instead, and the next read tells of a possible loss (`overflow.ts`). Only several failovers within one
 * session lead to that.
 */
const MAX_TIMELINES_PER_SYSTEM = 4
/**
 * The greatest number of timelines in a token. A timeline is one history of one region's log. With more, or if the token
 * would get too long, it says "uncertain" instead, which sends the next read to the primary.
 *
 * Usually the length is the limit: with timeline names as PostgreSQL has them, writes in 6 regions fit, or in 4 with
 * monotonic reads. A region counts twice after a failover there.
 */
const MAX_TIMELINES = 12
/** How many encoded names of timelines are cached. */
const MAX_ENCODED_NAMES = 64
/**
 * The size of the buffer in which a token is written. It is enough for all of a session's positions. `encodeLayout`
 * checks afterwards whether the result is short enough for a token.
 */
const SCRATCH_BYTES = 4_096
/**
 * All tokens are written and read in this one buffer. Both are synchronous and start at byte 0, and only the
 * token's own bytes are copied out. So no bytes of one token can get into another.
 */
const scratch = new Uint8Array(SCRATCH_BYTES)
const scratchView = new DataView(scratch.buffer)
const FLAG_UNCERTAIN = 1
const FLAG_BOUND = 2
const FLAG_REDIRECT = 4
const SECTION_WRITES = 1
const SECTION_READS = 2
const SECTION_MARKS = 3
const SECTION_LATE = 4
const MARK_BYTES = 13

/**
 * A token was rejected. Only `TokenCodec` and {@link readLayout} throw this error. A request instead continues as if it had
 * no token, and publishes `tidemark:token-rejected`.
 */
export class TokenRejectedError extends TidemarkError {
  declare readonly code: 'TIDEMARK_TOKEN_REJECTED'
  readonly reason: TokenRejection
  constructor(reason: TokenRejection, message: string) {
    super('TIDEMARK_TOKEN_REJECTED', message)
    this.reason = reason
  }
}

/** The decoded content of a token. Decoding does not check the signature, so the content may be forged. */
export interface TokenContent {
  readonly history: History
  /**
   * When the token was issued, by the issuing host's clock, in milliseconds since 1970. It never proves that a replica has
   * a write. For the token of a redirect, it bounds the time of the floor (`floors/redirect-floor.ts`).
   */
  readonly issuedAt: number
  /** Says which secret signed the token. */
  readonly keyId: Uint8Array
  /** A hash of the user or tenant that the token is bound to. `undefined` when it is bound to nobody. */
  readonly binding: Uint8Array | undefined
  /** `history` is uncertain only because of a redirect, so a floor can replace that (`floors/redirect-floor.ts`). */
  readonly isOfRedirect?: boolean | undefined
}

const utf8 = new TextEncoder()
const fromUtf8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true })
const INTEGER_PAIR = /^(0|[1-9]\d{0,19})\/(0|[1-9]\d{0,9})$/

/** Encodes a token, with {@link SIGNATURE_BYTES} zero bytes at the end, where the caller puts the signature. */
export function encodeLayout(content: TokenContent): Uint8Array {
  const { history } = content
  const timelines = timelinesOf(allWrites(history), history.reads)
  const whole = encodeIfFits(content, history, timelines)
  if (whole !== undefined) return whole
  // The token says "uncertain", which sends the next read to the primary. Dropping a position instead would let a read
  // miss the write.
  const uncertain = { ...UNCERTAIN_HISTORY, lateUntil: history.lateUntil }
  const writes = placeholdersFor(timelines, MAX_TIMELINES_PER_SYSTEM)
  return encodeIfFits(content, { ...uncertain, writes }, timelinesOf(writes)) ?? encode(content, uncertain, [], [])
}

function encodeIfFits(content: TokenContent, history: History, timelines: readonly string[]): Uint8Array | undefined {
  const names = timelines.map(encodeName)
  if (
    timelines.length <= MAX_TIMELINES &&
    mostTimelinesOfOneSystem(timelines) <= MAX_TIMELINES_PER_SYSTEM &&
    names.every(name => name !== undefined)
  ) {
    // If the positions of single scopes (`marks`) do not all fit, the oldest become part of `writes`, which all reads
    // must see. So reads wait for more, never for less.
    for (let room = history.marks?.size ?? 0; room >= 0; room--) {
      const bytes = encode(content, withMarks(history, history.marks, room), timelines, names)
      if (bytes.length <= MAX_TOKEN_BYTES) return bytes
    }
  }

  return undefined
}

function encode(content: TokenContent, history: History, timelines: readonly string[], names: readonly Uint8Array[]): Uint8Array {
  const bytes = scratch
  const view = scratchView
  bytes[0] = TOKEN_VERSION
  bytes[1] = (history.uncertain || history.lateUntil !== undefined ? FLAG_UNCERTAIN : 0) | (content.binding ? FLAG_BOUND : 0)
  if (content.isOfRedirect) bytes[1] |= FLAG_REDIRECT
  bytes.set(content.keyId, 2)
  let at = writeTime(view, 6, content.issuedAt)
  if (content.binding) {
    bytes.set(content.binding, at)
    at += BINDING_BYTES
  }

  bytes[at++] = timelines.length
  for (const name of names) {
    bytes.set(name, at)
    at += name.length
  }

  at = writeSection(bytes, view, at, SECTION_WRITES, history.writes, timelines)
  at = writeSection(bytes, view, at, SECTION_READS, history.reads, timelines)
  if (history.marks !== undefined) at = writeMarks(bytes, view, at, history.marks, timelines)
  // Last, because a reader that does not know a section stops there.
  if (history.lateUntil !== undefined) {
    bytes.set([SECTION_LATE, 1], at)
    at = writeTime(view, at + 2, history.lateUntil)
  }

  const end = at + SIGNATURE_BYTES
  return bytes.fill(0, at, end).slice(0, end)
}

function writeTime(view: DataView, at: number, time: number): number {
  view.setUint16(at, Math.floor(time / 2 ** 32))
  view.setUint32(at + 2, time % 2 ** 32)
  return at + 6
}

/** The timelines of these positions, each once. */
function timelinesOf(...positions: readonly Position[]): readonly string[] {
  const timelines = new Set<string>()
  for (const { entries } of positions) for (const { lineage } of entries) timelines.add(lineage)
  return [...timelines]
}

/** Counts for each log how many of the timelines are histories of it, and returns the greatest count. */
function mostTimelinesOfOneSystem(timelines: readonly string[]): number {
  if (timelines.length < 2) return timelines.length
  const logs = timelines.map(timeline => splitTimeline(timeline)?.system ?? timeline)
  return Math.max(0, ...logs.map(log => logs.filter(each => each === log).length))
}

/** A cache of encoded timeline names. Nearly all tokens of a process contain the same few. */
const encodedNames = new RecentMap<string, Uint8Array>(MAX_ENCODED_NAMES)

/** Encodes a timeline's name for a token. Returns `undefined` when decoding the result would not give the same name. */
function encodeName(timeline: string): Uint8Array | undefined {
  const known = encodedNames.get(timeline)
  if (known !== undefined) return known
  const bytes = encodePair(timeline) ?? encodeText(timeline)
  if (bytes !== undefined) encodedNames.set(timeline, bytes)
  return bytes
}

/**
 * The short encoding for a name of two integers, such as PostgreSQL's `<system id>/<timeline>`. `undefined` for
 * other names.
 */
function encodePair(timeline: string): Uint8Array | undefined {
  const pair = INTEGER_PAIR.exec(timeline)
  if (pair === null || BigInt(pair[1]!) >= 2n ** 64n || Number(pair[2]) >= 2 ** 32) return undefined
  const view = new DataView(new ArrayBuffer(13))
  view.setUint8(0, 1)
  view.setBigUint64(1, BigInt(pair[1]!))
  view.setUint32(9, Number(pair[2]))
  return new Uint8Array(view.buffer)
}

/** Encodes a timeline's name as text. Returns `undefined` when the name is too long or not valid Unicode. */
function encodeText(timeline: string): Uint8Array | undefined {
  const text = utf8.encode(timeline)
  if (text.length > MAX_TIMELINE_BYTES || fromUtf8.decode(text) !== timeline) return undefined
  return Uint8Array.of(0, text.length, ...text)
}

function writeSection(
  bytes: Uint8Array,
  view: DataView,
  at: number,
  type: number,
  position: Position,
  timelines: readonly string[],
): number {
  if (position.isZero) return at
  bytes[at] = type
  bytes[at + 1] = position.entries.length
  let next = at + 2
  for (const entry of position.entries) {
    bytes[next] = timelines.indexOf(entry.lineage)
    view.setBigUint64(next + 1, entry.offset)
    next += 9
  }

  return next
}

function writeMarks(bytes: Uint8Array, view: DataView, at: number, marks: Marks, timelines: readonly string[]): number {
  let next = at + 2
  for (const [scope, { entries }] of marks) {
    for (const { lineage, offset } of entries) {
      bytes[next] = timelines.indexOf(lineage)
      view.setUint32(next + 1, scope)
      view.setBigUint64(next + 5, offset)
      next += MARK_BYTES
    }
  }
  bytes[at] = SECTION_MARKS
  bytes[at + 1] = (next - at - 2) / MARK_BYTES
  return next
}

/**
 * Decodes a token without checking its signature.
 *
 * Throws only {@link TokenRejectedError}, whatever the bytes are. The work is bounded by {@link
 * MAX_TOKEN_LENGTH}.
 */
export function readLayout(bytes: Uint8Array): TokenContent {
  if (bytes.length > MAX_TOKEN_BYTES) throw new TokenRejectedError('oversized', `a token has at most ${MAX_TOKEN_BYTES} bytes`)
  if (bytes.length < 13 + SIGNATURE_BYTES) throw new TokenRejectedError('malformed', 'too short to be a token')
  if (bytes[0] !== TOKEN_VERSION) throw new TokenRejectedError('unsupported-version', `token version ${bytes[0]} is not known`)
  const reader = new Reader(bytes, bytes.length - SIGNATURE_BYTES)
  reader.byte()
  const flags = reader.byte()
  const keyId = reader.take(KEY_ID_BYTES)
  const issuedAt = reader.time()
  const binding = flags & FLAG_BOUND ? reader.take(BINDING_BYTES) : undefined
  const timelines: string[] = []
  for (let left = reader.byte(); left > 0; left--) timelines.push(readTimeline(reader))
  // An unknown flag or section comes from a newer version and may protect a write. So the session counts as
  // uncertain.
  let uncertain = (flags & ~FLAG_BOUND) !== 0
  let isOfRedirect = (flags & ~FLAG_BOUND) === FLAG_REDIRECT
  let writes = Position.zero
  let reads = Position.zero
  let marks: Marks | undefined
  let lateUntil: number | undefined
  while (!reader.atEnd) {
    const type = reader.byte()
    if (type === SECTION_WRITES) writes = writes.join(readSection(reader, timelines))
    else if (type === SECTION_READS) reads = reads.join(readSection(reader, timelines))
    else if (type === SECTION_MARKS) marks = joinMarks(marks, readMarks(reader, timelines))
    else {
      uncertain = true
      isOfRedirect = false
      if (type !== SECTION_LATE) break
      for (let left = reader.byte(); left > 0; left--) lateUntil = Math.max(lateUntil ?? 0, reader.time())
    }
  }

  const content = { history: withMarks({ writes, reads, uncertain, lateUntil }, marks), issuedAt, keyId, binding }
  return isOfRedirect ? { ...content, isOfRedirect } : content
}

function readTimeline(reader: Reader): string {
  const tag = reader.byte()
  if (tag === 1) return `${reader.bigUint64()}/${reader.uint32()}`
  const length = reader.byte()
  if (tag !== 0 || length > MAX_TIMELINE_BYTES) throw new TokenRejectedError('malformed', 'unreadable lineage')
  try {
    return fromUtf8.decode(reader.take(length))
  } catch {
    throw new TokenRejectedError('malformed', 'a timeline name is not UTF-8')
  }
}

function readSection(reader: Reader, timelines: readonly string[]): Position {
  const entries: PositionEntry[] = []
  for (let left = reader.byte(); left > 0; left--) {
    entries.push({ lineage: timelineAt(timelines, reader.byte()), offset: reader.bigUint64() })
  }
  return Position.of(entries)
}

function readMarks(reader: Reader, timelines: readonly string[]): Marks {
  const marks = new Map<ScopeId, Position>()
  for (let left = reader.byte(); left > 0; left--) {
    const timeline = timelineAt(timelines, reader.byte())
    const scope = reader.uint32()
    const mark = Position.at(timeline, reader.bigUint64())
    marks.set(scope, marks.get(scope)?.join(mark) ?? mark)
  }
  return marks
}

function timelineAt(timelines: readonly string[], index: number): string {
  const timeline = timelines[index]
  if (timeline === undefined) throw new TokenRejectedError('malformed', 'an entry refers to a missing timeline')
  return timeline
}

/** Reads numbers and bytes one after the other. Throws {@link TokenRejectedError} when no bytes are left. */
class Reader {
  readonly #end: number
  #at = 0
  constructor(bytes: Uint8Array, end: number) {
    // A view of `bytes` themselves would make V8 move them out of its heap, which costs more than this copy.
    scratch.set(bytes)
    this.#end = end
  }
  get atEnd(): boolean {
    return this.#at >= this.#end
  }
  take(count: number): Uint8Array {
    const at = this.#advance(count)
    return scratch.slice(at, at + count)
  }
  byte(): number {
    return scratchView.getUint8(this.#advance(1))
  }
  time(): number {
    return scratchView.getUint16(this.#advance(2)) * 2 ** 32 + this.uint32()
  }
  uint32(): number {
    return scratchView.getUint32(this.#advance(4))
  }
  bigUint64(): bigint {
    return scratchView.getBigUint64(this.#advance(8))
  }
  /** Moves ahead by `count` bytes and returns where they begin. */
  #advance(count: number): number {
    const at = this.#at
    if (at + count > this.#end) throw new TokenRejectedError('malformed', 'the token ends too early')
    this.#at += count
    return at
  }
}
