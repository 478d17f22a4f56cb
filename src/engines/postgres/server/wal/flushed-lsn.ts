/** Remembers how far each primary has flushed its WAL. Position queries tell that by the way, so most waits need no query for it. */
import { LRUCache } from 'lru-cache'
import { parseLsn } from './lsn.ts'

/** By incarnation. */
const flushed = new LRUCache<string, bigint>({ max: 1_000 })

export function noteFlushed(incarnation: string, lsn: string | null | undefined): void {
  const offset = lsn == null ? undefined : parseLsn(lsn)
  if (offset !== undefined && !isFlushed(incarnation, offset)) flushed.set(incarnation, offset)
}

/** `false`: not known. */
export function isFlushed(incarnation: string, offset: bigint): boolean {
  return (flushed.peek(incarnation) ?? 0n) >= offset
}
