/** Mutants of the guarantee `latest`. */
import type { Mutant } from './mutant.ts'

const QUERIES = 'src/core/latest/position-queries.ts'
const MARKS = 'src/core/latest/table-marks.ts'
const UNREAD = 'src/core/latest/unread-commits.ts'
const FOLLOWER = 'src/core/latest/log-follower.ts'
const NODE = 'proof/simulated/simulated-node.ts'
const SNAPSHOT_CHECK = 'isSameLog && ended !== undefined && ended === known.ended'

export const LATEST_MUTANTS: readonly Mutant[] = [
  {
    name: 'latest-joins-a-question',
    breaks: 'a read joins a query that was sent before the read arrived',
    edits: [{ file: QUERIES, find: 'this.#next ??= ', replace: 'if (this.#sent) return this.#sent\n    this.#next ??= ' }],
    focus: { latest: 'plain' },
  },
  {
    name: 'latest-by-flush-position',
    breaks: 'the primary answers with its flushed position, which does not include an asynchronous commit',
    edits: [
      {
        file: NODE,
        find: "await connection.request({ kind: 'latest' })",
        replace: "await connection.request({ kind: 'latest' }).then(row => ({ ...row, applied: row.flush }))",
      },
    ],
    focus: { latest: 'plain', world: { asyncCommit: true } },
  },
  {
    name: 'latest-ignores-the-snapshot',
    breaks: 'the fence follows the end of the log also when no transaction has ended, so an open one starves the replicas',
    edits: [{ file: QUERIES, find: SNAPSHOT_CHECK, replace: 'false' }],
    focus: { latest: 'plain' },
  },
  {
    name: 'latest-keeps-its-position',
    breaks: 'the earlier position is kept although transactions have ended',
    edits: [{ file: QUERIES, find: SNAPSHOT_CHECK, replace: 'isSameLog' }],
    focus: { latest: 'plain' },
  },
  {
    name: 'latest-from-an-old-primary',
    breaks: 'the router goes on asking an old primary that answers, and takes its position for that of the new one',
    edits: [
      {
        file: QUERIES,
        find: 'const { primary } = cluster',
        replace:
          "const primary = this.asked = this.asked?.health.reachable && this.asked.role === 'primary' ? this.asked : cluster.primary",
      },
      { file: QUERIES, find: 'primary?.usable !== true', replace: 'primary?.health.reachable !== true' },
      { file: QUERIES, find: 'writesOf(seen)', replace: 'writesOf(seen) && cluster.timeline' },
      { file: QUERIES, find: 'cluster.positionOf(seen)', replace: 'timeline && Position.at(timeline, seen.applied)' },
      { file: QUERIES, find: 'primary !== cluster.primary || timeline !== cluster.timeline', replace: 'false' },
    ],
    focus: { latest: 'plain', faults: ['split'] },
  },
  {
    name: 'latest-misses-a-subtransaction',
    breaks: 'a commit does not mark the tables that its subtransactions have changed',
    edits: [{ file: MARKS, find: '[record.transaction, ...record.subtransactions]', replace: '[record.transaction]' }],
    focus: { latest: 'by table' },
  },
  {
    name: 'latest-trusts-unread-log',
    breaks: 'a read does not need the commits that have ended, but have not been read from the log',
    edits: [{ file: MARKS, find: 'this.#unread.upTo > greatest', replace: 'false' }],
    focus: { latest: 'by table', world: { asyncCommit: true } },
  },
  {
    name: 'latest-forgets-an-unread-commit',
    breaks: 'a commit counts as unread only for the first answer that shows it',
    edits: [{ file: UNREAD, find: 'if (ended === undefined)', replace: 'this.#positions.clear()\n    if (ended === undefined)' }],
    focus: { latest: 'by table', world: { asyncCommit: true } },
  },
  {
    name: 'latest-compares-an-answer-with-itself',
    breaks: 'the transactions that have ended are not counted from the previous answer',
    edits: [{ file: FOLLOWER, find: 'previous: before?.answer', replace: 'previous: answer' }],
    focus: { latest: 'by table', world: { asyncCommit: true } },
  },
  {
    name: 'latest-skips-the-log',
    breaks: 'the log is not read after an answer, although transactions have ended',
    edits: [{ file: FOLLOWER, find: ' && hasNoneEnded', replace: '' }],
    focus: { latest: 'by table' },
  },
  {
    name: 'latest-trusts-the-log-before-it-began',
    breaks: 'marks that begin on demand do not count the earlier commits for all tables',
    edits: [{ file: MARKS, find: 'this.#everything = from', replace: 'from; this.#everything = 0n' }],
    focus: { latest: 'by table' },
  },
]
