/** The test users of one path (one way from an application to its data). They write and immediately read back. */
import { LostWriteError, NoPrimaryError } from '../core/execution/errors.ts'
import { SESSION_CACHE } from '../core/walk/outcome-of.ts'
import { NotAppliedError } from '../modes/strategies/policy-terms.ts'
import type { KeyValueSql, ToolEngine } from './engines/tool-engine.ts'
import type { Pace } from './pace.ts'
import type { Client, Path, Seen } from './path.ts'
import type { RawNodes } from './raw-nodes.ts'
import type { Operation, Recorder } from './recorder.ts'

/** Reads that follow each write. */
const READS = 4

export interface WorkloadContext {
  readonly recorder: Recorder
  readonly scratch: KeyValueSql
  readonly raw: RawNodes
  readonly isPrimary: (node: string) => boolean
  /**
   * Whether several regions take writes. Default false. If so, a write may arrive late in another region. Then the
   * checker gets different records in two cases:
   *
   * - A write returns the value that it replaced, which counts as read. If this value is too old, only the user's
   *   next read reports that. So the write is recorded after that read.
   * - A user is told that a write may be lost. It may also arrive later. So the checker expects none of the user's
   *   earlier writes any more.
   */
  readonly severalRegions?: boolean
}

export function usersOf(path: Path, sessions: number, context: WorkloadContext): User[] {
  // This puts the path into the report, even if none of its reads ever succeeds.
  context.recorder.of(path.name)
  return Array.from({ length: sessions }, (_, index) => new User(path, index, context))
}

export class User {
  readonly #path: Path
  readonly #client: Client
  readonly #context: WorkloadContext
  readonly #name: string
  #session: string
  /** The key that this user writes and reads, or only reads. */
  readonly #key: string
  readonly #writes: boolean
  #rounds = 0
  #written = 0
  #lossReports = 0
  /** Writes that the checker does not have yet. They are recorded after the next read: see `severalRegions`. */
  #unsettled: Operation[] = []
  /** The value that this user wrote last. */
  #value: string | undefined

  constructor(path: Path, index: number, context: WorkloadContext) {
    this.#path = path
    this.#client = path.client(index)
    this.#context = context
    this.#name = `${path.name} ${index}`
    this.#session = this.#name
    this.#writes = path.readers !== true || index % 2 === 0
    this.#key = this.#writes ? this.#name : `${path.name} ${index - 1}`
  }

  /** Runs the user's first round: one write and some reads. It opens connections, so its latency does not count. */
  async warmUp(): Promise<void> {
    await this.#round()
  }

  /** Writes and reads in rounds until the time of `pace` is over. Rejects with the signal's reason if it aborts. */
  async run(pace: Pace): Promise<void> {
    const { recorder } = this.#context
    while (!recorder.full && (await pace.turn())) await this.#round()
  }

  /** Writes, then reads several times. Then repeats one of the reads without Tidemark, to compare the latency. */
  async #round(): Promise<void> {
    this.#rounds++
    if (this.#writes) await this.write()
    const unfenced = this.#writes ? this.#readUnfenced() : undefined
    const nodes: string[] = []
    for (let read = 0; read < READS; read++) {
      const node = await this.read()
      if (node !== undefined) nodes.push(node)
    }
    await unfenced
    const node = nodes[this.#rounds % nodes.length]
    if (node !== undefined) await this.#compare(node)
  }

  /**
   * Reads from a replica without a fence, at the same time as the first read with one. If this read misses the user's
   * write, the replica lagged, and the path was really tested.
   */
  async #readUnfenced(): Promise<void> {
    const { raw, scratch, recorder, isPrimary } = this.#context
    const replicas = raw.names.filter(name => !isPrimary(name))
    const replica = this.#client.place?.nearest ?? replicas[this.#rounds % replicas.length]
    if (replica === undefined) return
    const rows = await raw.query<{ value: string }>(replica, scratch.read, [this.#key]).catch(() => undefined)
    if (rows !== undefined && rows[0]?.value !== this.#value) recorder.of(this.#path.name).atRisk++
  }

  /**
   * Repeats a read without Tidemark on the same node, and records its latency. If the session cache served the read,
   * asks the primary.
   */
  async #compare(node: string): Promise<void> {
    const { raw, scratch, recorder, isPrimary } = this.#context
    const target = node === SESSION_CACHE ? raw.names.find(isPrimary) : node
    const tookMs = target === undefined ? undefined : await raw.time(target, scratch.read, [this.#key])
    if (tookMs !== undefined && this.#isWarm) recorder.of(this.#path.name).rawMs.push(tookMs)
  }

  get #isWarm(): boolean {
    return this.#rounds > 1
  }

  async write(): Promise<void> {
    const { recorder, severalRegions } = this.#context
    const key = this.#key
    const value = `${key}: ${++this.#written}`
    this.#value = value
    const session = this.#path.readsOthers === true ? `${this.#session}, the writer` : this.#session
    const operation = { path: this.#path.name, session, start: performance.now() }
    recorder.of(this.#path.name).writes++
    try {
      const { prev, lacksEarlier } = await this.#client.write(key, value)
      const end = performance.now()
      if (lacksEarlier) {
        // Earlier writes arrive later, and meet this one. Any of them may win. So none of them binds what follows.
        this.#noteLossReport()
        recorder.add({ ...operation, session: this.#session, end, status: 'ok', writes: [[key, value]], reportsLoss: true })
        this.#beginAnew()
      } else if (severalRegions)
        this.#unsettled.push({ ...operation, end, status: 'ok', writes: [[key, value]], reads: [[key, prev ?? null]] })
      else recorder.add({ ...operation, status: 'ok', writes: [prev === undefined ? [key, value] : [key, value, prev]] })
    } catch (error) {
      const reportsLoss = error instanceof LostWriteError
      recorder.add({
        ...operation,
        status: afterError(error, this.#context.raw.engine),
        writes: [[key, value]],
        error: wordsOf(error),
        reportsLoss,
      })
      if (reportsLoss) this.#noteLossReport()
    }
  }

  /** Reads the user's key. Returns the node that served the read, or `undefined` if the read failed. */
  async read(): Promise<string | undefined> {
    const { recorder, severalRegions } = this.#context
    const { name, asked, mayDegrade, hasNoToken } = this.#path
    const key = this.#key

    const start = performance.now()
    const operation = {
      path: name,
      session: this.#session,
      start,
      asked: asked ?? 'read-your-writes',
      mayDegrade: mayDegrade ?? false,
    }

    const measured = recorder.of(name)
    try {
      const { value, outcome } = await this.#client.read(key)
      const isLossReported = outcome.possiblyLost || (hasNoToken === true && outcome.guarantee === 'eventual')
      recorder.add({
        ...operation,
        status: 'ok',
        reads: [[key, value]],
        // In one region, a read that reports possibly lost writes must still show all other writes.
        achieved: outcome.possiblyLost && !severalRegions ? operation.asked : outcome.guarantee,
        // A region that cannot be reached may have the user's writes.
        mayDegrade: operation.mayDegrade || severalRegions === true,
        reportsLoss: isLossReported,
        fromOwnCache: outcome.node === SESSION_CACHE,
      })
      if (isLossReported) this.#noteLossReport()
      this.#settle()
      if (this.#isWarm) measured.fencedMs.push(performance.now() - start)
      this.#measure(outcome)
      return outcome.node
    } catch (error) {
      const words = wordsOf(error)
      const reportsLoss = error instanceof LostWriteError
      recorder.add({ ...operation, status: 'failed', error: words, reportsLoss })
      if (reportsLoss) this.#noteLossReport()
      measured.refused++
      measured.error ??= words
      return undefined
    }
  }

  /** Notes that the user was told that writes may be lost. */
  #noteLossReport(): void {
    const { recorder, severalRegions } = this.#context
    recorder.of(this.#path.name).told++
    this.#unsettled = this.#unsettled.map(write => ({ ...write, reads: [] }))
    if (severalRegions) this.#beginAnew()
  }

  /** Records the user's further requests as a new session. So the checker no longer expects the earlier writes in them. */
  #beginAnew(): void {
    this.#session = `${this.#name}, told ${++this.#lossReports} times`
  }

  #settle(): void {
    for (const write of this.#unsettled.splice(0)) this.#context.recorder.add(write)
  }

  #measure({ node, guarantee, stalenessMs }: Seen['outcome']): void {
    const { recorder, isPrimary } = this.#context
    const measured = recorder.of(this.#path.name)
    measured.reads++
    if (isPrimary(node)) measured.fallbacks++
    if (this.#client.place?.has(node) === false) measured.elsewhere++
    if (guarantee === 'eventual') measured.degraded++
    if (stalenessMs !== undefined && node !== SESSION_CACHE) {
      measured.stalenessMs = Math.max(measured.stalenessMs ?? 0, stalenessMs)
    }
  }
}

/** Whether a write that failed with this error took effect. */
function afterError(error: unknown, engine: ToolEngine): 'ok' | 'failed' | 'unknown' {
  if (error instanceof NotAppliedError) return 'ok'
  if (error instanceof NoPrimaryError || error instanceof LostWriteError || engine.isRefusal(error)) return 'failed'
  return 'unknown'
}

export function wordsOf(error: unknown): string {
  return error instanceof Error ? error.message || error.name : String(error)
}
