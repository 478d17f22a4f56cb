/**
 * Judges a text that is too long to parse, or that the parser rejects, by a few of its words, in any dialect.
 *
 * The primary runs such a text as one that may write and leave state. The judgement only decides whether it is *counted* as
 * a read, and whether a transaction that cannot leave its replica may run it there. That replica refuses a write by itself.
 * It would not refuse a second statement, such as COMMIT, or a lock that only the primary's clients should see. So a text
 * with a sign of those is not judged, even if the sign stands in a string.
 */
import type { Executor } from '../../../database/executor.ts'

/** Only comments that end at the same place for every server, and that hold no SQL. */
const FIRST_WORD = /^(?:[\s(]|--[ \t][^\r\n]*\r?\n|\/\*(?!M?!)(?:(?!\/\*|\*\/).)*\*\/)*([a-z]+)\b/is
const HEAD_CHARACTERS = 4_096
const WRITES = /\b(?:insert|update|delete|merge)\b/i
const MORE_THAN_ROWS = /;\s*[^\s;]|:=|advisory_|set_config|dblink|get_lock|connection_id\s*\(|into\s*@|tidemark\s*:\s*primary/i

const LONG_READ_WARNING =
  "a read is too long or too deeply nested to be parsed, or has syntax that Tidemark's parser does not know. So the primary serves it, with the reason not-understood. Send long lists as one parameter, or in parts"

const firstWordOf = (text: string) => FIRST_WORD.exec(text.slice(0, HEAD_CHARACTERS))?.[1] ?? ''

export const beginsLikeRead = (text: string): boolean => /^(select|with|values|table)$/i.test(firstWordOf(text))

export const beginsLikeWrite = (text: string): boolean => /^(insert|update|delete|merge|replace)$/i.test(firstWordOf(text))

/** What the text looks like, if it is one statement about rows. `undefined`: it may be anything. */
export function skim(text: string): 'read' | 'write' | undefined {
  const first = firstWordOf(text).toLowerCase()
  const writes = first === 'replace' || WRITES.test(first === 'with' ? text : first)
  if ((!writes && !beginsLikeRead(first)) || MORE_THAN_ROWS.test(text)) return undefined
  return writes ? 'write' : 'read'
}

/** Logs one line for each database that has replicas. */
export function logLongRead({ context }: Pick<Executor, 'context'>): void {
  if (context.cluster.nodes.length > 1) context.log.once('long-read', LONG_READ_WARNING)
}
