import * as fc from 'fast-check'
import * as wire from '../../src/proxy/wire/index.ts'
import { Tally, type Target } from './target.ts'
import { damaged, openings, wellFormed } from './wire-messages.ts'

const MAX_BYTES = 10_000
const DECODERS = [
  wire.readQuery,
  wire.readParse,
  wire.readBind,
  wire.readTarget,
  wire.readExecute,
  wire.readDataRow,
  wire.readError,
  wire.readParameterStatus,
]

interface WireCase {
  readonly opening: string
  readonly stream: string
  /** The sizes of the chunks, in turn. */
  readonly sizes: readonly number[]
}

/**
 * The proxy's codec. However a stream arrives, the reader must cut it where its lengths say. Every decoder gets every
 * message, and must read it or refuse it.
 */
export function wireTarget({ Reader = wire.MessageReader } = {}): Target<WireCase> {
  const seen = new Tally()
  const unlessRefused = (what: string, work: () => unknown) => {
    try {
      work()
      seen.count(`${what} read`)
    } catch (error) {
      if (!(error instanceof wire.Refusal)) throw error
      seen.count(`${what} refused`)
    }
  }
  return {
    name: 'wire',
    seen,
    deadlineMs: 5_000,
    cpuBoundMs: 100,
    cases: fc.record({
      opening: damaged(fc.tuple(openings)),
      stream: damaged(fc.array(wellFormed, { maxLength: 8 })),
      sizes: fc.array(fc.integer({ min: 1, max: 60 }), { minLength: 1, maxLength: 5 }),
    }),
    check({ opening, stream, sizes }) {
      unlessRefused('opening', () => wire.readOpening(Buffer.from(opening, 'latin1')))
      const bytes = Buffer.from(stream, 'latin1')
      const reader = new Reader(MAX_BYTES)
      const messages: Buffer[] = []
      unlessRefused('stream', () => {
        for (let at = 0, turn = 0; at < bytes.length; turn++) {
          const chunk = bytes.subarray(at, at + sizes[turn % sizes.length]!)
          at += chunk.length
          reader.push(Buffer.from(chunk))
          for (let message = reader.next(); message !== undefined; message = reader.next()) messages.push(message)
        }
      })
      const [found, expected] = [messages, cutAtOnce(bytes)].map(all => all.map(each => each.toString('hex')).join(' '))
      if (found !== expected) return { kind: 'accepted', message: `the reader gives ${found}, not ${expected}` }
      for (const message of messages) for (const decode of DECODERS) unlessRefused('message', () => decode(message))
      return undefined
    },
    close: async () => {},
  }
}

/** The messages before the first one that is incomplete or has an impossible length. */
export function cutAtOnce(bytes: Buffer): Buffer[] {
  const messages: Buffer[] = []
  for (let rest = bytes; rest.length >= 5; rest = rest.subarray(messages.at(-1)!.length)) {
    const length = rest.readInt32BE(1)
    if (length < 4 || length > MAX_BYTES || length >= rest.length) break
    messages.push(rest.subarray(0, 1 + length))
  }
  return messages
}
