/** Shortens a read to its main table, because an ORM's column list would fill a log line. */
import { selectLists } from '../events/select-lists.ts'

/** A quoted name can contain anything, including a line break. Only ordinary names go into the log. */
const PRINTABLE_NAME = /^["`]?[\p{L}_][\p{L}\d_$."`-]{0,130}$/u

/** Returns `SELECT … FROM table`, for the outermost table of `text`. `undefined` if the text shows none. */
export function abbreviateRead(text: string): string | undefined {
  const ofTables = selectLists(text).filter(({ source }) => PRINTABLE_NAME.test(source))
  const [outermost] = ofTables.sort((a, b) => a.depth - b.depth)
  return outermost && `SELECT … FROM ${outermost.source}`
}
