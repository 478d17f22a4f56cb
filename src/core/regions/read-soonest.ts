/**
 * Serves a read of a user who has just written in another region. The read runs in both regions at the same time. In
 * this region it first waits until the write has arrived. The first answer counts.
 *
 * The read in this region uses a copy of the session (a fork). It may find that the write is lost, although the other
 * region has it. If the other region answers first, the session must not forget the write.
 */
import type { Session } from '../session/session.js'
import type { Clock } from '../support/clock.js'
import { settleWithin } from '../support/settle-within.js'
import type { OtherRegion } from './regions.js'

/**
 * How long this region's answer is held back if it may lack the user's write. Another region may still give a complete
 * answer, and may have to open a connection first: up to ten round trips, of up to 400 ms each. Milliseconds.
 */
const ELSEWHERE_MS = 5_000

interface TravellersRead<R> {
  readonly session: Session & { fork(): Session }
  readonly signal: AbortSignal | undefined
  readonly clock: Clock
  /** The regions that may have the write. */
  readonly elsewhere: readonly OtherRegion[]
  /** Reads in this region. */
  readonly here: (own: Session, signal: AbortSignal) => Promise<R>
  /** Reads in another region, by a session that was opened there. */
  readonly there: (own: Session, signal: AbortSignal) => Promise<R>
}

export async function readSoonest<R>({ session, signal: ended, clock, elsewhere, here, there }: TravellersRead<R>): Promise<R> {
  const { user, guarantee, ladder, quiet } = session
  const isAnswered = new AbortController()
  const signal = ended === undefined ? isAnswered.signal : AbortSignal.any([ended, isAnswered.signal])
  const token = session.token()
  const readIn = async (other: OtherRegion) => {
    await other.whenPolled()
    if (!other.isReachable) throw new Error('this region does not respond')
    const own = other.session(token, { user, guarantee, ladder, quiet })
    const result = await there(own, signal)
    if (own.lastOutcome?.guarantee !== guarantee) throw new Error('this answer may be incomplete')
    return () => {
      session.merge(own)
      session.lastOutcome = own.lastOutcome
      return result
    }
  }
  // Only this region has its latest commits. So a POST asks the others only if its user's write does not arrive.
  const prefersHere = session.needsOf().guarantee === 'latest'
  const answers = prefersHere ? [] : elsewhere.map(readIn)
  const fork = session.fork()
  const before = fork.history
  const atHome = here(fork, signal).then(async result => {
    // This region lacks something, and another one may still show it.
    if (fork.causal.lacksAbroad) {
      const other = await settleWithin(clock, ELSEWHERE_MS, () => Promise.any(prefersHere ? elsewhere.map(readIn) : answers))
      if ('value' in other) return other.value
    }
    return () => {
      session.causal.reconcile(fork, before)
      session.lastOutcome = fork.lastOutcome
      return result
    }
  })
  try {
    return await new Promise<R>((resolve, reject) => {
      const accept = (take: () => R) => {
        if (isAnswered.signal.aborted) return
        isAnswered.abort()
        resolve(take())
      }
      atHome.then(accept, error => {
        // The error may tell of a lost write, which is told once.
        if (!isAnswered.signal.aborted) session.causal.reconcile(fork, before)
        reject(error)
      })
      // If another region cannot answer, the answer from here counts.
      for (const answer of answers) answer.then(accept, () => {})
    })
  } finally {
    isAnswered.abort()
  }
}
