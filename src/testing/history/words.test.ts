import { Readable } from 'node:stream'
import { expect, test } from 'vitest'
import { readHistory } from './read-history.ts'

test('an error about a malformed file has no control characters', async () => {
  // Found by `npm run fuzz`: the JSON parser's message quotes the malformed text.
  for (const line of ['\x1b[2J\u202e', '{"a": \x1b[31m', 'x\r\n']) {
    const read = async () => {
      for await (const _ of readHistory(Readable.from([Buffer.from(line)])));
    }
    const error = await read().catch((thrown: unknown) => thrown)
    expect(error).toMatchObject({ code: 'TIDEMARK_HISTORY', message: expect.stringMatching(/^stream:1: is not JSON \(\P{C}+$/u) })
  }
})
