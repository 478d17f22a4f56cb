/**
 * The public testing kit:
 *
 * - a real PostgreSQL, MySQL or MariaDB cluster with faults on command: replicas that lag, servers that stop, a network that fails,
 * - a checker for recorded histories (what clients requested, what they got, and when),
 * - the tests that every engine has to pass. An engine connects Tidemark to one kind of database.
 */

export type { Cluster } from './cluster.ts'
export type { AddReplicaOptions, PromoteOptions, TimeoutOption, UrlOptions } from './cluster-options.ts'
export type { ServerUser } from './copy-tree.ts'
export type { Capabilities, ContractClient, ContractCluster, EngineUnderTest } from './engine-contract/engine-under-test.ts'
export { type TestFramework, testEngine } from './engine-contract/test-engine.ts'
export { ClusterStartError, ClusterTimeoutError } from './errors.ts'
export { type CheckOptions, checkHistory } from './history/check-history.ts'
export { describeViolation } from './history/describe-violation.ts'
export { HistoryError } from './history/history-error.ts'
export {
  type Begun,
  type Ended,
  HistoryRecorder,
  type HistoryRecorderOptions,
  type Pending,
} from './history/history-recorder.ts'
export { readHistory } from './history/read-history.ts'
export type {
  AskedGuarantee,
  FinalRecord,
  GaugeRecord,
  HistoryRecord,
  OperationRecord,
  ReadValue,
  VersionRecord,
  WrittenValue,
} from './history/record.ts'
export type { HistoryCounts, HistoryReport, LostWrites, RuleReport, Verdict, Violation } from './history/report.ts'
export type { RuleName } from './history/rules.ts'
export { writeHistory } from './history/write-history.ts'
export type { MysqlFlavor } from './mysql/flavors.ts'
export { type StartMysqlClusterOptions, startMysqlCluster } from './mysql/start-mysql-cluster.ts'
export { startCluster } from './postgres/start-cluster.ts'
export type { RegionAddresses, Regions } from './regions/regions.ts'
export { type StartRegionsOptions, startRegions } from './regions/start-regions.ts'
export type { StartClusterOptions } from './start-in-workspace.ts'
