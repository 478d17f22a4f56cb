/**
 * Serves a read of a user whose write in another region may not have arrived here. The best available answer counts:
 *
 * 1. The first answer of a region that has everything that the session must see. Only this one has the guarantee.
 * 2. If a *known* write is missing here, the answer of a region that has all known writes.
 * 3. The answer of this region.
 *
 * **Why the second kind exists.** After her cookies have expired, Ann may have written anywhere, so her session needs the
 * present position of every region. While replication stands still, no region has all of those. Her home region still
 * has the photo that her token names.
 *
 * **Why it says `eventual`.** A remote primary clears an uncertain token with its own position, and so reports the
 * guarantee. That proves nothing about unknown writes in this region or a third one.
 */
import { publish } from '../../core/events/events.ts'
import type { Outcome } from '../../core/events/outcome.ts'
import type { ReadFacts } from '../../core/seam/read-needs.ts'
import type { Clock } from '../../core/time/clock.ts'
import { settleWithin } from '../../core/time/settle-within.ts'
import { untilAborted } from '../../core/time/until-aborted.ts'
import type { Session } from '../sessions/session/session.ts'
import { type History, includesHistory } from '../sessions/token/history.ts'
import { knownHistory, type OtherRegion, type Regions } from './regions.ts'

/**
 * How long this region's answer is held back if it may lack the user's write. Another region may still give a better
 * answer, and may have to open a connection first: up to ten round trips, of up to 400 ms each. Milliseconds.
 */
const ELSEWHERE_MS = 5_000

interface TravellersRead<R> {
  readonly session: Session & { fork(): Session }
  readonly options?: ReadFacts
  readonly signal: AbortSignal | undefined
  readonly context: {
    readonly clock: Clock
    readonly regions?: Pick<Regions, 'before' | 'isUnsure' | 'lacks'> | undefined
  }
  /** The regions that may have the write. */
  readonly elsewhere: readonly OtherRegion[]
  /** Reads in this region. */
  readonly here: (own: Session, signal: AbortSignal) => Promise<R>
  /** Reads in another region, by a session that was opened there. */
  readonly there: (own: Session, signal: AbortSignal) => Promise<R>
  /** Called with the outcome of the answer that has won. */
  readonly onServed?: ((outcome: Outcome) => void) | undefined
}

/** One region's answer. Calling it records the read in the session and the statistics, so only the winner is called. */
type Answer<R> = () => R

export async function readSoonest<R>(read: TravellersRead<R>): Promise<R> {
  // The token store may know of more writes.
  const lookup = read.session.startLookup()
  if (lookup !== undefined) await untilAborted(lookup, read.signal)

  return new ReadInRegions(read).run()
}

class ReadInRegions<R> {
  readonly #read: TravellersRead<R>
  readonly #regions: NonNullable<TravellersRead<R>['context']['regions']>
  readonly #answered = new AbortController()
  readonly #signal: AbortSignal
  readonly #startedAt: number
  /** Everything that the read must see, including precautions. */
  readonly #required: History
  readonly #known: History

  constructor(read: TravellersRead<R>) {
    const { session, signal, context } = read
    this.#read = read
    this.#regions = context.regions!
    this.#signal = signal === undefined ? this.#answered.signal : AbortSignal.any([signal, this.#answered.signal])
    this.#startedAt = context.clock.now()
    this.#required = session.causal.floors.addTimedTo(session.history)
    this.#known = knownHistory(session)
  }

  async run(): Promise<R> {
    const isProvableElsewhere = !this.#required.uncertain && !this.#regions.isUnsure(this.#read.session)
    try {
      return await (isProvableElsewhere ? this.#race() : this.#waitHereFirst())
    } finally {
      this.#answered.abort()
    }
  }

  /** Chooses the region before it reads, because a read here would add this primary's position to the session. */
  async #waitHereFirst(): Promise<R> {
    const { session, here } = this.#read
    const arriving = this.#regions.before(session, true)
    const goOn = arriving && (await untilAborted(arriving, this.#signal))
    goOn?.()

    const lacksKnown = session.causal.lacksAbroad && this.#regions.lacks(this.#known)
    const answer = lacksKnown ? await this.#inTime(this.#askOthers('known')) : undefined
    return answer === undefined ? here(session, this.#signal) : answer()
  }

  /**
   * Reads in all regions at the same time. The read here uses a fork, because it may find that a write is lost although
   * another region has it. If that region answers first, the session must not forget the write.
   */
  async #race(): Promise<R> {
    const { session, options, here } = this.#read
    // Only this region has its latest commits. So a POST asks the others only if its user's write does not arrive.
    const complete = session.needsOf(options).guarantee === 'latest' ? undefined : this.#askOthers('required')

    const fork = session.fork()
    const before = fork.history
    fork.served.isUncounted = true
    const takeOverFork = () => {
      session.causal.reconcile(fork, before)
      session.served.degradeTo(fork.served.freshness)
    }

    const answerHere = (result: R) => () => {
      takeOverFork()
      this.#count(fork.lastOutcome)
      return result
    }
    const atHome = here(fork, this.#signal).then(
      async result => (fork.causal.lacksAbroad && (await this.#betterAnswer(complete))) || answerHere(result),
      error => () => {
        // The error may report a lost write, which happens only once.
        takeOverFork()
        throw error
      },
    )

    const answer = await Promise.any(complete === undefined ? [atHome] : [atHome, complete])
    return answer()
  }

  /** For a read that lacks something here. `undefined`: no other region does better. */
  async #betterAnswer(complete = this.#askOthers('required')): Promise<Answer<R> | undefined> {
    const hasPrecautions = !includesHistory(this.#known, this.#required)
    const mayHelp = hasPrecautions && this.#regions.lacks(this.#known)
    const answer = await this.#inTime(mayHelp ? complete.catch(() => this.#askOthers('known')) : complete)

    if (!this.#signal.aborted) this.#read.session.family.failedWaits.staysHere = answer === undefined
    return answer
  }

  async #inTime(answer: Promise<Answer<R>>): Promise<Answer<R> | undefined> {
    const settled = await settleWithin(this.#read.context.clock, ELSEWHERE_MS, () => answer, { signal: this.#signal })
    return 'value' in settled ? settled.value : undefined
  }

  /** Rejects unless some other region has that part of the session's history. */
  #askOthers(part: 'required' | 'known'): Promise<Answer<R>> {
    return Promise.any(this.#read.elsewhere.map(other => this.#ask(other, part)))
  }

  async #ask(other: OtherRegion, part: 'required' | 'known'): Promise<Answer<R>> {
    const { session, there, context } = this.#read
    const { user, guarantee, ladder, quiet } = session
    const waitedHereMs = context.clock.now() - this.#startedAt

    await other.whenPolled()
    if (!other.isReachable) throw new Error('this region does not respond')

    const token = session.clientTokens.encode(part === 'known' ? this.#known : this.#required)
    const own = other.session(token, { user, guarantee, ladder, quiet })
    own.served.isUncounted = true
    own.family.shareFailedWaits(session.family)

    const result = await there(own, this.#signal)
    const outcome = own.lastOutcome
    if (outcome?.guarantee !== guarantee) throw new Error('this answer may be incomplete')

    return () => {
      session.mergeReads(own)
      if (part === 'known') session.served.degradeTo('stale')
      // No position of this region describes these rows, so no cache may keep them.
      session.served.readFrom(undefined)
      this.#count({
        ...outcome,
        region: other.name,
        wait: session.served.takeRegionWait()?.wait ?? outcome.wait,
        waitedMs: outcome.waitedMs + Math.floor(waitedHereMs),
        ...(part === 'known' && { guarantee: 'eventual', fallback: 'other-region' }),
      })
      return result
    }
  }

  #count(outcome: Outcome | undefined): void {
    const { session } = this.#read
    session.lastOutcome = outcome
    if (outcome !== undefined) this.#read.onServed?.(outcome)
    if (outcome !== undefined && !session.quiet) publish('tidemark:read', () => ({ db: session.db, ...outcome }))
  }
}
