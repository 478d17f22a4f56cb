/** The entry that each process with commit wait publishes on the primary, and its text. `in-sync.ts` has the rules. */
import { createHash } from 'node:crypto'
import type { ShownEntry } from '../../core/engine/entry-board.ts'

/** A process extends its waits by this fraction, because its clock may run faster than another process's. */
export const CLOCK_MARGIN = 0.05
/** A reader relies on the entries that it has read for this long. All releases must agree on it. */
export const LEASE_MS = 2_000
/** A writer relies for this long on a proof that its entry stands. All releases must agree on it. */
export const GRACE_MS = 50
/** The primary may remove an entry whose connection has been idle for this long. */
export const EXPIRY_MS = 5_000

/** Stands for every server, known or not. No writer can see that all of them have a commit, so it waits for the bound. */
export const ALL_SERVERS = '****'
/** This many servers fit into the 63 bytes of an `application_name`. */
export const MAX_SERVERS = 11
export const ENTRY_PREFIX = 'tidemark cw '

export interface Entry {
  readonly boundMs: number
  /** The keys of the replicas that the process's writes wait for. */
  readonly waitsFor: readonly string[]
  /** The keys in `waitsFor` of the replicas that the process may read from. */
  readonly readsFrom: readonly string[]
}

export interface OtherEntry extends Entry {
  readonly by: string
}

const TEXT = new RegExp(`^${ENTRY_PREFIX}(\\d{1,5}) ((?:[\\w*-]{4})*)/((?:[\\w*-]{4})*)$`)
const MIN_BOUND_MS = 10
const MAX_BOUND_MS = 10_000

/**
 * A replica's key is a hash of its incarnation, because names and addresses differ between processes. Two incarnations share
 * a key once in 16 million.
 */
export function keyOf(server: string): string {
  return createHash('sha256').update(server).digest('base64url').slice(0, ALL_SERVERS.length)
}

/** The bound, the keys that the process reads from, a slash, and the keys that it only waits for. */
export function textOf({ boundMs, waitsFor, readsFrom }: Entry): string {
  const onlyAwaited = waitsFor.filter(key => !readsFrom.includes(key))
  return `${ENTRY_PREFIX}${boundMs} ${readsFrom.join('')}/${onlyAwaited.join('')}`
}

/** Parses an entry. An unknown format stands for the worst case: a process that waits for no replica, and reads from all. */
export function entryOf({ text, by }: ShownEntry): OtherEntry {
  const [, bound, read = '', onlyAwaited = ''] = TEXT.exec(text) ?? []
  if (bound === undefined) return { by, boundMs: MIN_BOUND_MS, waitsFor: [], readsFrom: [ALL_SERVERS] }
  return { by, boundMs: parseBound(bound), waitsFor: splitKeys(read + onlyAwaited), readsFrom: splitKeys(read) }
}

function parseBound(ms: string): number {
  return Math.min(MAX_BOUND_MS, Math.max(MIN_BOUND_MS, Number(ms)))
}

function splitKeys(keys: string): string[] {
  return keys.match(/.{4}/g) ?? []
}

/** The first of these processes whose writes do not wait for the replica. */
export function whoSkips(entries: readonly OtherEntry[], key: string): OtherEntry | undefined {
  return entries.find(({ waitsFor }) => !waitsFor.includes(key) && !waitsFor.includes(ALL_SERVERS))
}
