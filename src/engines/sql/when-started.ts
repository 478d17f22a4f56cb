import { systemClock } from '../../core/time/clock.ts'
import { keepAliveFor } from '../../core/time/keep-alive.ts'

/** Starts a database, and resolves to it when every node has been asked once. Closes it if that fails. */
export async function whenStarted<D extends { start(): Promise<void>; close(): Promise<void> }>(db: D): Promise<D> {
  try {
    await keepAliveFor(systemClock, db.start())
    return db
  } catch (error) {
    await db.close()
    throw error
  }
}
