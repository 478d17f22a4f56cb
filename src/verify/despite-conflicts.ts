import { rerouteReasonOf } from '../engines/postgres/driver/driver-errors.ts'

const ATTEMPTS = 5

/**
 * Runs `work`, and repeats it if a standby cancels it because of a recovery conflict. Replay may cancel any query on
 * a standby, most often when it goes on after a pause. `work` must be safe to repeat. Rejects with the error of the
 * last attempt.
 */
export async function despiteConflicts<T>(work: () => Promise<T>): Promise<T> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await work()
    } catch (error) {
      if (rerouteReasonOf(error, true) !== 'recovery-conflict' || attempt === ATTEMPTS) throw error
    }
  }
}
