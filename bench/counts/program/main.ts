/** Counts the rows for one build, one operation at a time. Tidemark's time passes only between two batches, or for a poll. */
import type { Arguments, Counts, CountsByRow, RowName } from '../protocol.ts'
import { allocatedBytes } from './allocated-bytes.ts'
import { CallCounter } from './call-counter.ts'
import type { Subject } from './subjects.ts'

// V8 counts reliably only in code that is loaded after the counter has started.
const { advance, stopTime, untilAnswered } = await import('./stepped-time.ts')
const { openDefault, openPool, openSite, outsideWriter, POLL_INTERVAL_MS, ROUTES } = await import('./subjects.ts')

interface Row {
  open(): Promise<Subject>
  readonly batchSize: number
  readonly readsFromReplica: boolean
}

const BATCHES = 3
const MIN_WARM_UP_BATCHES = 2
const MAX_WARM_UP_BATCHES = 200
/** Long enough for the checks of the catalog and the settings, and for connections to go back to their pool. */
const PAUSE_MS = 400
/** Five seconds, which is the longest period of the checks that accompany polls. */
const POLL_ROUNDS = 50
const SERVERS = 2

const args: Arguments = JSON.parse(process.argv[2]!)
const moveLog = outsideWriter(args)

const ROWS: Readonly<Record<RowName, Row>> = {
  defaultRead: { open: () => openDefault(args), batchSize: 20, readsFromReplica: true },
  read: { open: () => openPool('read', args), batchSize: 40, readsFromReplica: true },
  idleRead: { open: () => openPool('read', args), batchSize: 1, readsFromReplica: true },
  clientRead: { open: () => openPool('clientRead', args), batchSize: 20, readsFromReplica: true },
  write: { open: () => openPool('write', args), batchSize: 40, readsFromReplica: false },
  transaction: { open: () => openPool('transaction', args), batchSize: 20, readsFromReplica: false },
  request: { open: () => openSite(args), batchSize: ROUTES.length, readsFromReplica: true },
  poll: { open: () => openPool('read', args), batchSize: 1, readsFromReplica: true },
}

async function pause(): Promise<void> {
  await moveLog()
  await advance(PAUSE_MS)
}

async function runBatch({ run }: Subject, { batchSize }: Row): Promise<void> {
  for (let index = 0; index < batchSize; index++) {
    await run(index)
    await untilAnswered()
  }
}

/** Until Tidemark has looked the tables up, statements take another path. */
async function warmUp(subject: Subject, row: Row): Promise<void> {
  const replicaReads = () => subject.db?.stats().reads.byRung.replica ?? 0

  for (let batches = 0, warm = 0; warm < MIN_WARM_UP_BATCHES; batches++) {
    if (batches === MAX_WARM_UP_BATCHES) throw new Error('the replica serves no reads')
    const before = replicaReads()
    await pause()
    await runBatch(subject, row)
    if (args.isPlain || !row.readsFromReplica || replicaReads() > before) warm++
  }
}

async function countOperations(subject: Subject, row: Row): Promise<Counts> {
  const counter = new CallCounter()
  const bytes: number[] = []

  for (let batch = 0; batch < BATCHES; batch++) {
    await pause()
    await counter.during(async () => void bytes.push(await allocatedBytes(() => runBatch(subject, row))))
  }

  // V8's own allocations, such as bytecode, only ever add to a batch.
  return { functions: counter.perOperation(BATCHES * row.batchSize), bytes: Math.min(...bytes) / row.batchSize }
}

async function countPolls(): Promise<Counts> {
  const counter = new CallCounter()
  let bytes = 0

  await pause()
  await counter.during(async () => {
    for (let round = 0; round < POLL_ROUNDS; round++) {
      await moveLog()
      bytes += await allocatedBytes(() => advance(POLL_INTERVAL_MS))
    }
  })

  const polls = POLL_ROUNDS * SERVERS
  return { functions: counter.perOperation(polls), bytes: bytes / polls }
}

process.on('disconnect', () => process.exit())
stopTime()

const counts: CountsByRow = {}
for (const name of args.rows) {
  const row = ROWS[name]
  const subject = await row.open()
  await warmUp(subject, row)
  counts[name] = name === 'poll' ? await countPolls() : await countOperations(subject, row)
  await subject.db?.close()
}
process.send!(counts)
