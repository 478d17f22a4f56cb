import type { SimulatedCluster } from '../engines/simulated/index.js'

/** @deprecated Use {@link SimulatedCluster}, the only kind of simulated cluster. */
export type ServerCluster<_Server = unknown> = SimulatedCluster
