/** Rule 1 of `store-mark.ts`: holds a write that the token store lacks until no process trusts the store. */
import { inBackground } from '../../../core/context/in-background.ts'
import { isWithin, type Moment, momentOf, sleepUntil } from '../../../core/time/moment.ts'
import { settleWithin } from '../../../core/time/settle-within.ts'
import { COVERS_MS, HOLD_MS, type MarkContext, RENEW_MS, termOf, UNAVAILABLE } from './store-mark.ts'

/** A write is acknowledged without a mark if the primary takes none for this long. */
export const GIVE_UP_MS = 5_000
const RETRY_MS = 100
/** The mark is renewed for this long after the last unstored write, so that the next one does not have to wait. */
const KEEP_MS = 60_000

export const UNRECORDED =
  'neither the token store nor the primary has recorded the position of a write. Its user can miss it until one of them responds again'

interface SentMark {
  readonly sent: Moment
  readonly term: string
  /** From this time on, no reader relies on an answer from before this mark. */
  readonly knownAt: number
}

type Attempt = 'set' | 'failed' | typeof UNAVAILABLE

export class MarkWriter {
  readonly #context: MarkContext
  /** Oldest first. */
  #marks: readonly SentMark[] = []
  #setting: Promise<Attempt> | undefined
  #lastWriteAt = Number.NEGATIVE_INFINITY
  #owesMark = false
  #isClosed = false

  constructor(context: MarkContext) {
    this.#context = context
  }

  /** Whether a write was acknowledged without a mark, and no mark has been set since. */
  get owesMark(): boolean {
    return this.#owesMark
  }

  /** Resolves when a write that was committed before this call may be acknowledged. Never rejects. */
  async cover(): Promise<void> {
    const { clock, cluster } = this.#context
    const commit = momentOf(clock)
    const covers = ({ sent, term }: SentMark) => term === termOf(cluster) && isWithin(COVERS_MS, sent, commit)
    this.#lastWriteAt = commit.at
    this.renew()

    for (;;) {
      const mark = this.#marks.find(covers)
      if (mark !== undefined) return sleepUntil(clock, mark.knownAt)

      const leftMs = commit.at + GIVE_UP_MS - clock.now()
      if (leftMs <= 0 || this.#isClosed) return this.#giveUp()

      const attempt = await settleWithin(clock, leftMs, () => this.#set())
      if ('cause' in attempt) continue
      if (attempt.value === UNAVAILABLE) return
      if (attempt.value === 'failed') await sleepUntil(clock, clock.now() + RETRY_MS)
    }
  }

  /** Extends the mark if that is due. To be called repeatedly while the store fails. */
  renew(): void {
    const now = momentOf(this.#context.clock)
    const last = this.#marks.at(-1)
    const isRecent = last !== undefined && isWithin(RENEW_MS, last.sent, now)
    const isNeeded = this.#owesMark || now.at - this.#lastWriteAt < KEEP_MS
    if (isNeeded && !isRecent && !this.#isClosed) void this.#set()
  }

  close(): void {
    this.#isClosed = true
  }

  #set(): Promise<Attempt> {
    this.#setting ??= inBackground(() => this.#send()).finally(() => {
      this.#setting = undefined
    })
    return this.#setting
  }

  async #send(): Promise<Attempt> {
    const { clock, cluster, row } = this.#context
    const sent = momentOf(clock)
    const term = termOf(cluster)

    const answer = await settleWithin(clock, GIVE_UP_MS, () => row.set(row.processName), { keepAlive: false })
    if ('cause' in answer) return 'failed'
    this.#owesMark = false
    if (answer.value === UNAVAILABLE) return UNAVAILABLE

    const current = this.#marks.filter(mark => isWithin(COVERS_MS, mark.sent, sent))
    this.#marks = [...current, { sent, term, knownAt: clock.now() + HOLD_MS }]
    return 'set'
  }

  #giveUp(): void {
    this.#owesMark = true
    this.#context.log.warn(UNRECORDED)
  }
}
