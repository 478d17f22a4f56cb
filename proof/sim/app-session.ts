import type { SimulatedSession } from '../simulated/simulated-session.ts'

/** A session of the simulated engine, in the form that the HTTP layer needs. `run` does nothing special here. */
export type AppSession = SimulatedSession & { run<T>(work: () => T): T }
