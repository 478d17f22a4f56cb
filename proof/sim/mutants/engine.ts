/** Mutants of the simulated engine: rules 1 and 2. */
import type { Mutant } from './mutant.ts'

const STATEMENTS = 'proof/simulated/statements.ts'
const ANSWERS = 'proof/simulated/position-answers.ts'

export const ENGINE_MUTANTS: readonly Mutant[] = [
  {
    name: 'captured-before-commit',
    breaks: 'the engine asks for the position before the write, not after its commit',
    edits: [
      {
        file: STATEMENTS,
        find: "const written = lease.connection.request({ kind: 'write', values, asyncCommit })\n    const captured = plan.capture ? capture(lease) : undefined",
        replace:
          "const captured = plan.capture ? capture(lease) : undefined\n    const written = lease.connection.request({ kind: 'write', values, asyncCommit })",
      },
    ],
  },
  {
    name: 'flush-position-captured',
    breaks: 'the engine captures the flushed position, which does not include an asynchronous commit',
    edits: [{ file: ANSWERS, find: 'endOfLastRecord(end.insert, geometry)', replace: 'endOfLastRecord(end.flush, geometry)' }],
    focus: { world: { asyncCommit: true } },
  },
  {
    name: 'page-boundary-not-rounded',
    breaks: "at the start of a page, the position after the page's header counts as the end of the last record",
    edits: [
      {
        file: ANSWERS,
        find: 'const inSegment = Number(insert % BigInt(segmentSize))',
        replace: 'return insert\n  const inSegment = Number(insert % BigInt(segmentSize))',
      },
    ],
  },
  {
    name: 'received-is-applied',
    breaks: 'a standby reports its received position as its applied position',
    edits: [{ file: ANSWERS, find: 'applied: row.recovering ? row.applied', replace: 'applied: row.recovering ? row.received' }],
  },
  {
    name: 'read-bound-too-low',
    breaks: 'the replay position counts as an upper bound of the data that a read has shown',
    edits: [
      {
        file: ANSWERS,
        find: "const mayBeInFlight = role === 'replica' && (row.received === null || row.received > applied)",
        replace: 'const mayBeInFlight = false',
      },
    ],
    focus: { latePositions: true, monotonic: true },
  },
  {
    name: 'balanced-checked-elsewhere',
    breaks: 'behind a balanced address, the check and the read use different connections',
    edits: [
      {
        file: STATEMENTS,
        find: 'return await SENDERS[form](lease, keys)',
        replace: `if (form !== 'checked') return await SENDERS[form](lease, keys)
        const other = await target.acquired(undefined, signal)
        const answer = await SENDERS[form](other, keys).finally(() => other.release())
        return { ...answer, result: await rowsOf(lease, keys) }`,
      },
    ],
    focus: { balanced: true },
  },
]
