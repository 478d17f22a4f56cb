/** One thread of a run. It takes the next free seed, runs it and reports the result, until no seed is left or the run stops. */
import { parentPort, threadId, workerData } from 'node:worker_threads'
import { playSeed } from './play-seed.ts'
import { Tally } from './seed-report.ts'
import { worldsToPlay } from './seed-worlds.ts'
import { SLOT, type WorkerInput, type WorkerMessage } from './worker-protocol.ts'

const { from, seeds, ops, maxFailures, focus, shared, slot } = workerData as WorkerInput
const board = new Int32Array(shared)

/** Simulated faults create thousands of errors, and their stack traces would cost time. To see a stack trace, replay the seed. */
Error.stackTraceLimit = 0

/** With a focus, most seeds do not match. So the run may examine this many times more seeds. */
const LOOKED_AT = 50
/** The number of seeds in one report. A message for each seed would cost a tenth of the time. */
const REPORT_EVERY = 16

async function work(post: (message: WorkerMessage) => void): Promise<void> {
  let tally = new Tally()
  let played = 0
  let operations = 0
  const flush = () => {
    if (played > 0) post({ kind: 'played', seeds: played, ops: operations, coverage: tally.coverage })
    tally = new Tally()
    played = operations = 0
  }
  const mostLookedAt = focus === undefined ? seeds : seeds * LOOKED_AT
  for (;;) {
    const index = Atomics.add(board, SLOT.next, 1)
    if (index >= mostLookedAt || Atomics.load(board, SLOT.stop) !== 0) break
    const worlds = worldsToPlay(from + index, ops, focus)
    if (worlds.length === 0) continue
    if (Atomics.add(board, SLOT.played, 1) >= seeds) break
    Atomics.store(board, SLOT.first + slot, from + index)
    played++
    for (const world of worlds) {
      const report = await playSeed(world)
      operations += report.ops
      tally.addAll(report.coverage)
      if (report.violations.length === 0) continue
      // Set the stop flag here. With a message to the run, other seeds would start in the meantime.
      if (Atomics.add(board, SLOT.failed, 1) + 1 >= maxFailures) Atomics.store(board, SLOT.stop, 1)
      post({ kind: 'failed', report: { ...report, coverage: {} } })
      flush()
    }
    if (played >= REPORT_EVERY) flush()
  }
  flush()
}

if (parentPort === null) throw new Error(`${import.meta.url} is a worker; thread ${threadId} has no parent`)
const port = parentPort
await work(message => port.postMessage(message))
