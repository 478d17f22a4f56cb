export { type Cell, User } from './cell.js'
export type { Caller } from './paths.js'
export { describeRule, REPLICA, type Servers } from './servers.js'
export { type Exception, newId, Table, withoutReplicaReads } from './table.js'
