/**
 * The public testing kit:
 *
 * - a real PostgreSQL, MySQL or MariaDB cluster with faults on command: replicas that lag, servers that stop, a network that fails,
 * - a checker for recorded histories (what clients requested, what they got, and when),
 * - the tests that every engine has to pass. An engine connects Tidemark to one kind of database.
 */

export type { Cluster } from './cluster.js'
export type { AddReplicaOptions, PromoteOptions, TimeoutOption, UrlOptions } from './cluster-options.js'
export type { ServerUser } from './copy-tree.js'
export type { Capabilities, ContractClient, ContractCluster, EngineUnderTest } from './engine-contract/engine-under-test.js'
export { type TestFramework, testEngine } from './engine-contract/test-engine.js'
export { ClusterStartError, ClusterTimeoutError } from './errors.js'
export { type CheckOptions, checkHistory } from './history/check-history.js'
export { describeViolation } from './history/describe-violation.js'
export { HistoryError } from './history/history-error.js'
export {
  type Begun,
  type Ended,
  HistoryRecorder,
  type HistoryRecorderOptions,
  type Pending,
} from './history/history-recorder.js'
export { readHistory } from './history/read-history.js'
export type {
  AskedGuarantee,
  FinalRecord,
  GaugeRecord,
  HistoryRecord,
  OperationRecord,
  ReadValue,
  VersionRecord,
  WrittenValue,
} from './history/record.js'
export type { HistoryCounts, HistoryReport, LostWrites, RuleReport, Verdict, Violation } from './history/report.js'
export type { RuleName } from './history/rules.js'
export { writeHistory } from './history/write-history.js'
export type { MysqlFlavor } from './mysql/flavors.js'
export { type StartMysqlClusterOptions, startMysqlCluster } from './mysql/start-mysql-cluster.js'
export { startCluster } from './postgres/start-cluster.js'
export type { RegionAddresses, Regions } from './regions/regions.js'
export { type StartRegionsOptions, startRegions } from './regions/start-regions.js'
export type { StartClusterOptions } from './start-in-workspace.js'
