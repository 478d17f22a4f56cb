import { createReadStream } from 'node:fs'
import type { Readable } from 'node:stream'
import { HistoryError } from './history-error.ts'
import { parseRecord } from './parse-record.ts'
import type { HistoryRecord } from './record.ts'
import { printable } from './words.ts'

/** The maximum length of a line, in characters. A longer line is refused before it is read to its end. */
export const MAX_LINE_LENGTH = 1_048_576

/**
 * Reads a recorded history with one JSON object on each line, from a file or a stream. Skips blank lines. Holds only one
 * line in memory.
 *
 * Throws {@link HistoryError} if the source cannot be read or a line is not a valid record. The error names the file
 * (or `stream`), the line, and what was expected. Always closes the stream.
 */
export async function* readHistory(source: string | Readable): AsyncGenerator<HistoryRecord, void, undefined> {
  for await (const { record } of readLines(source)) yield record
}

/** Like {@link readHistory}, and also gives the number of each record's line. */
export async function* readLines(
  source: string | Readable,
): AsyncGenerator<{ readonly record: HistoryRecord; readonly line: number }> {
  const name = typeof source === 'string' ? source : 'stream'
  let line = 0
  for await (const text of linesOf(source, name)) {
    line++
    const place = `${name}:${line}`
    if (text === undefined) throw new HistoryError(place, line, `a line has at most ${MAX_LINE_LENGTH} characters, this has more`)
    if (text.trim() === '') continue
    let json: unknown
    try {
      json = JSON.parse(text)
    } catch (cause) {
      throw new HistoryError(
        place,
        line,
        `is not JSON (${printable((cause as Error).message)}); expected one object on each line`,
        {
          cause,
        },
      )
    }
    try {
      yield { record: parseRecord(json), line }
    } catch (cause) {
      throw new HistoryError(place, line, (cause as Error).message)
    }
  }
}

/**
 * Returns the lines of a file or a stream, without their line ends. Returns `undefined` for a line that is too long. The
 * caller must then stop reading.
 */
async function* linesOf(source: string | Readable, name: string): AsyncGenerator<string | undefined> {
  const stream = typeof source === 'string' ? createReadStream(source) : source
  const decoder = new TextDecoder('utf-8', { fatal: true })
  let rest = ''
  try {
    for await (const chunk of stream) {
      const lines = (rest + (typeof chunk === 'string' ? chunk : decoder.decode(chunk, { stream: true }))).split('\n')
      rest = lines.pop()!
      for (const line of lines) yield line.length > MAX_LINE_LENGTH ? undefined : line
      if (rest.length > MAX_LINE_LENGTH) yield undefined
    }
    rest += decoder.decode()
  } catch (cause) {
    throw new HistoryError(name, undefined, `cannot be read (${(cause as Error).message})`, { cause })
  }

  if (rest !== '') yield rest
}
