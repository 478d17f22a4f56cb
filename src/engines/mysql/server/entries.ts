/**
 * Shows entries of commit wait on the primary, by user-level locks.
 *
 * Without privileges and the Performance Schema, a connection can learn only one thing of others: who holds a lock of a known
 * name. Locks need no table, and end with their connection. So an entry has three kinds:
 *
 * - one of the numbered **slots**, by which others find its connection;
 * - a lock for each **bit** of its text that is set;
 * - a **seal**, whose name has a digest of the text. It is released first, and taken last.
 *
 * A reader tries the seals of the texts that it knows, in one query. It reads bits only for a new text, and believes them
 * only if their seal is held. An entry that it cannot read has an empty text.
 */
import { createHash } from 'node:crypto'
import type { ShownEntry } from '../../../core/engine/entry-board.ts'
import { EXPIRY_MS } from '../../../modes/commit-wait/entry.ts'
import type { RunQuery } from './internal-queries.ts'

const [TEXT_BYTES, BITS_PER_BYTE] = [63, 7]
/** For one look: so many new texts are read, and so many attempts are made at a slot that others want, too. */
const ATTEMPTS = 8

const range = (length: number) => Array.from({ length }, (_, n) => n)
const rows = (length: number) => `(SELECT ${range(length).join(' AS n UNION ALL SELECT ')} AS n)`
const SLOTS = `(SELECT a.n * 16 + b.n AS n FROM ${rows(16)} a, ${rows(16)} b) slots`
const SLOT = "CONCAT('tidemark cw slot ', n)"
const partOf = (connection: string, part: string | number) => `CONCAT('tidemark cw ', ${connection}, ' ', ${part})`
const sealOf = (text: string) => `'${createHash('sha256').update(text).digest('hex').slice(0, 16)}'`

/** Takes a slot for as long as this connection lasts, and lets the server end the connection of a frozen process. */
export async function takeSlot(query: RunQuery): Promise<boolean> {
  for (let attempt = 0; attempt < ATTEMPTS; attempt++) {
    const [free] = await query(`SELECT n FROM ${SLOTS} WHERE IS_FREE_LOCK(${SLOT}) ORDER BY RAND() LIMIT 1`)
    if (free === undefined) break
    const [row] = await query(`SELECT GET_LOCK(${SLOT}, 0) AS taken FROM (SELECT ${Number(free.n)} AS n) slot`)
    if (Number(row?.taken) !== 1) continue
    await query(`SET SESSION wait_timeout = ${EXPIRY_MS / 1_000}`)
    return true
  }
  return false
}

/** Replaces the text of this connection. Others see it once the connection has a slot. */
export async function showText(query: RunQuery, before: string | undefined, text: string): Promise<void> {
  const locksOf = (each: string) => {
    const isSet = (bit: number) => (each.charCodeAt(Math.floor(bit / BITS_PER_BYTE)) >> (bit % BITS_PER_BYTE)) & 1
    return [...range(each.length * BITS_PER_BYTE).filter(isSet), sealOf(each)].map(part => partOf('CONNECTION_ID()', part))
  }
  const [held, needed] = [before === undefined ? [] : locksOf(before).reverse(), locksOf(text)]
  const releases = held.filter(lock => !needed.includes(lock)).map(lock => `RELEASE_LOCK(${lock})`)
  const gets = needed.filter(lock => !held.includes(lock)).map(lock => `GET_LOCK(${lock}, 0)`)
  await query(`DO ${[...releases, ...gets].join(', ')}`)
}

/** The entries of other connections, each text once. `likely`: texts to try first. */
export async function shownEntries(query: RunQuery, likely: readonly string[] = []): Promise<ShownEntry[]> {
  const texts = [...new Set(['', ...likely])]
  for (let attempt = 0; ; attempt++) {
    const owners = await ownersOf(query, texts)
    const unread = owners.get(0)
    if (unread !== undefined && attempt < ATTEMPTS) texts.push(await textOf(query, unread))
    else return [...owners].map(([index, owner]) => ({ text: texts[index]!, by: `connection ${owner}` }))
  }
}

/** For each index in `texts`, one connection that has sealed that text. Index 0 also stands for unknown texts. */
async function ownersOf(query: RunQuery, texts: readonly string[]): Promise<Map<number, number>> {
  const owner = `IS_USED_LOCK(${SLOT})`
  const cases = texts.map((text, index) => `WHEN IS_USED_LOCK(${partOf(`IFNULL(${owner}, 0)`, sealOf(text))}) THEN ${index}`)
  const found = await query(`SELECT CASE ${owner} ${cases.join(' ')} ELSE 0 END AS text, ${owner} AS owner
    FROM ${SLOTS} WHERE ${owner} <> CONNECTION_ID() LIMIT 1000`)
  return new Map(found.map(row => [Number(row.text), Number(row.owner)]))
}

async function textOf(query: RunQuery, owner: number): Promise<string> {
  const isSet = `1 - IS_FREE_LOCK(${partOf(String(owner), `bytes.n * ${BITS_PER_BYTE} + bits.n`)})`
  const bytes = await query(`SELECT SUM((${isSet}) << bits.n) AS code FROM ${rows(TEXT_BYTES)} bytes, ${rows(BITS_PER_BYTE)} bits
    GROUP BY bytes.n ORDER BY bytes.n LIMIT ${TEXT_BYTES}`)
  return String.fromCharCode(...bytes.map(({ code }) => Number(code)).filter(code => code > 0))
}
