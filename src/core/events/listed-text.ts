/** A statement's text as `db.reasons()` and the statement log show it: without values, and short. */
import { LRUCache } from 'lru-cache'
import { selectLists } from './select-lists.ts'
import { withoutSettingValues } from './without-setting-values.ts'

const MAX_CHARACTERS = 1_000
/** Of a read that is still too long without its columns, the end stays too, because its WHERE tells it from the others. */
const END_CHARACTERS = 300
/** A list of columns is left out only if it is longer. */
const SHORT_LIST_CHARACTERS = 60
/** How much of a text is searched for its tables. */
const MAX_SEARCHED_CHARACTERS = 64 * 1024
const MAX_READ_CHARACTERS = 1024 * 1024
const GAP = ' … '
const UNREADABLE = '(a text that could not be read)'
const HAS_SELECT = /\bselect\b/i
/** A quoted name, or a number such as `0x1F`, `1e5` or `1_000`, which the text that PostgreSQL's routing uses still has. */
const NAME_OR_NUMBER = /("[^"]*"|`[^`]*`)|(?<![\w$\u0080-\uffff])\d[\d.]*[a-z_][\w.]*/gi

/** An ORM sends the same wide reads again and again, and searching one costs more than routing it. */
const shortened = new LRUCache<string, string>({ maxSize: 2 * 1024 * 1024, sizeCalculation: (_, text) => text.length })

/** `withoutValues` returns `undefined` if it cannot tell where the values are. Default: the text comes without values. */
export function listedText(original: string | undefined, withoutValues = (text: string): string | undefined => text): string {
  const bare = typeof original === 'string' ? withoutValues(original.slice(0, MAX_READ_CHARACTERS)) : undefined
  if (bare === undefined) return UNREADABLE
  if (bare.length <= MAX_CHARACTERS) return withoutHiddenValues(bare)

  const searched = bare.slice(0, MAX_SEARCHED_CHARACTERS)
  const known = shortened.get(searched)
  if (known !== undefined) return known
  if (!HAS_SELECT.test(searched)) return withoutHiddenValues(bare.slice(0, MAX_CHARACTERS))

  // Values go first, because a gap in the middle could take away the SET or the quote by which they are recognized.
  const short = ownCopy(shortenRead(withoutHiddenValues(searched)))
  shortened.set(ownCopy(searched), short)
  return short
}

/** In V8, a slice keeps the whole original text in memory. */
export function ownCopy(text: string): string {
  return Buffer.from(text, 'utf16le').toString('utf16le')
}

function withoutHiddenValues(bare: string): string {
  return withoutSettingValues(bare.replace(NAME_OR_NUMBER, (_, name) => name ?? '1'))
}

function shortenRead(text: string): string {
  const longLists = selectLists(text).filter(({ start, end }) => end - start > SHORT_LIST_CHARACTERS)
  let short = ''
  let copiedTo = 0
  for (const { start, end } of longLists.sort((a, b) => a.start - b.start)) {
    if (start < copiedTo) continue
    short += text.slice(copiedTo, start) + GAP
    copiedTo = end
  }
  short += text.slice(copiedTo)

  if (short.length <= MAX_CHARACTERS) return short
  return short.slice(0, MAX_CHARACTERS - END_CHARACTERS - GAP.length) + GAP + short.slice(-END_CHARACTERS)
}
