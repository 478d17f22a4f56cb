/** Mutants of commit wait. */
import type { Edit, Mutant } from './mutant.ts'

const WRITER = 'src/modes/commit-wait/commit-wait.ts'
const READER = 'src/modes/commit-wait/recent-fences.ts'
const TRANSACTION = 'src/modes/commits/tracked-step.ts'
const WAITS = 'const stored = commit.end('

function mutant(name: string, breaks: string, ...edits: Edit[]): Mutant {
  return { name: `commit-wait-${name}`, breaks, edits, focus: { commitWait: true } }
}

export const COMMIT_WAIT_MUTANTS: readonly Mutant[] = [
  mutant(
    'expires-by-a-timer',
    'a timer ends a position, and not the read that arrives, so a stopped process uses an old one',
    { file: READER, find: '!isWithin(this.#boundMs, samples[0].sent, now)', replace: 'samples[0].isOver' },
    {
      file: READER,
      find: 'if (samples.push(sample)',
      replace: `const { clock } = this.#context
        const leftMs = sample.sent.at + this.#boundMs - clock.now()
        if (leftMs <= 0) return
        clock.setTimer(() => { sample.isOver = true }, leftMs)
        if (samples.push(sample)`,
    },
  ),
  mutant('ages-from-the-answer', 'the age of a position counts from its arrival, and not from the query', {
    file: READER,
    find: 'incarnations },\n        sent,',
    replace: 'incarnations }, sent: momentOf(this.#context.clock),',
  }),
  mutant('ignores-restarts', 'a position from before the restart of a replica counts for its new incarnation', {
    file: 'src/core/routing/fence.ts',
    find: 'incarnations.get(node) === node.incarnation',
    replace: 'incarnations.has(node)',
  }),
  mutant('skips-commits-of-transactions', 'only single writes are held, and no COMMIT', {
    file: TRANSACTION,
    find: WAITS,
    replace: `commit.mustWait &&= isUndone; ${WAITS}`,
  }),
  mutant('skips-rollbacks', 'a ROLLBACK is not held, although the transaction has met the rows of others', {
    file: TRANSACTION,
    find: WAITS,
    replace: `commit.mustWait &&= !isUndone; ${WAITS}`,
  }),
  mutant('skips-errors', 'the error of a single write is not held, although the write may be committed', {
    file: 'src/modes/commits/tracked-write.ts',
    find: 'if (hasFailed) return this.#commit.held',
    replace: 'if (hasFailed) return undefined',
  }),
  mutant('skips-unreachable-replicas', 'a writer does not wait for a replica that it cannot reach', {
    file: 'src/modes/commit-wait/awaited-replicas.ts',
    find: '#everyAwaited(holds: (node: Node) => boolean): boolean {',
    replace: '#everyAwaited(given) { const holds = node => !node.usable || given(node)',
  }),
  mutant('ends-with-the-waiting-room', 'a hold ends when the waiting room is full or closed', {
    file: WRITER,
    find: 'if (!reached)',
    replace: 'if (!reached && (mustWaitOutBound || position === undefined))',
  }),
]
