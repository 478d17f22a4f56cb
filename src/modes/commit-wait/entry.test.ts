import { expect, test } from 'vitest'
import { ALL_SERVERS, entryOf, keyOf, MAX_SERVERS, textOf } from './entry.ts'

const read = (text: string) => entryOf({ text, by: 'somebody' })

test('the text and the keys stay as they are, since other releases read them', () => {
  const entry = { boundMs: 100, waitsFor: ['ungW', 'a-_0'], readsFrom: [keyOf('abc')] }
  expect(textOf(entry)).toBe('tidemark cw 100 ungW/a-_0')
  expect(read('tidemark cw 100 ungW/a-_0')).toMatchObject(entry)
})

test('the longest entry fits into an application_name', () => {
  const waitsFor = Array.from({ length: MAX_SERVERS }, (_, n) => keyOf(String(n)))
  expect(textOf({ boundMs: 10_000, waitsFor, readsFrom: [] })).toHaveLength(63)
})

test.each(['', 'tidemark cw 100 abc/', 'tidemark cw v2'])('"%s" admits no replica, and may read from all', text => {
  expect(read(text)).toMatchObject({ waitsFor: [], readsFrom: [ALL_SERVERS] })
})

test('a forged bound stays within the limits of the option', () => {
  expect(['0', '99999'].map(ms => read(`tidemark cw ${ms} /`).boundMs)).toEqual([10, 10_000])
})
