import { createWriteStream } from 'node:fs'
import { Readable, type Writable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import type { HistoryRecord } from './record.ts'

/** A record as a line of a file, with the line end. */
function formatRecord(record: HistoryRecord): string {
  return `${JSON.stringify(record)}\n`
}

/** Writes a recorded history to a file or a stream, for `readHistory`. Replaces an existing file. Ends the stream. */
export async function writeHistory(
  target: string | Writable,
  records: Iterable<HistoryRecord> | AsyncIterable<HistoryRecord>,
): Promise<void> {
  const stream = typeof target === 'string' ? createWriteStream(target) : target
  const lines = async function* () {
    for await (const record of records) yield formatRecord(record)
  }
  await pipeline(Readable.from(lines()), stream)
}
