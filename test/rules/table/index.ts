export { type Cell, User } from './cell.ts'
export type { Caller } from './paths.ts'
export { describeRule, REPLICA, type Servers } from './servers.ts'
export { type Exception, newId, Table, withoutReplicaReads } from './table.ts'
