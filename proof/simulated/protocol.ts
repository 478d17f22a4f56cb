/** The statements that clients send to simulated servers, and the answers. Each stands for an SQL statement. */

import type { Decision } from '../../src/core/cluster/cluster.ts'
import type { ShownEntry } from '../../src/core/engine/entry-board.ts'
import type { LogPart } from '../../src/core/engine/log-part.ts'
import type { Executed } from '../../src/core/position/timeline.ts'
import type { Mark } from '../../src/modes/sessions/store/store-mark.ts'
import type { MarkAction } from './mark-table.ts'

export type Statement =
  /** Reads several keys in one snapshot. */
  | { readonly kind: 'read'; readonly keys: readonly string[] }
  /** Reads all keys that begin with this text. */
  | { readonly kind: 'scan'; readonly prefix: string }
  /**
   * Writes several keys, in a transaction of its own if none is open. If `values` has a key twice, the last value
   * counts. `ifMissing`: keys that have a value stay as they are, as with `ON CONFLICT DO NOTHING`.
   */
  | {
      readonly kind: 'write'
      readonly values: readonly (readonly [key: string, value: string])[]
      readonly asyncCommit?: boolean
      readonly ifMissing?: boolean
    }
  | { readonly kind: 'begin'; readonly readOnly?: boolean; readonly asyncCommit?: boolean }
  | { readonly kind: 'commit' }
  | { readonly kind: 'rollback' }
  /** Asks how far the server is in the log. The answer is a {@link PositionRow}. */
  | { readonly kind: 'position' }
  /** Asks for the server's identity and position, first on each new connection. The answer is a {@link CheckRow}. */
  | { readonly kind: 'check' }
  /** Asks where the log ends, and how much of it is on disk (`pg_current_wal_insert_lsn()`, `pg_current_wal_flush_lsn()`). */
  | { readonly kind: 'log-end' }
  /** Asks what a read with the guarantee `latest` must see. The answer is a {@link LatestRow}. */
  | { readonly kind: 'latest' }
  /** Asks which tables the commits from this position on have changed, like `pg_walinspect`. */
  | { readonly kind: 'log'; readonly from: bigint; readonly snapshots: Snapshots }
  /** Stores the decision that this server is the primary. Replication brings the decision to the standbys. */
  | { readonly kind: 'decide'; readonly decision: KeptDecision }
  /** Shows an entry of commit wait on this connection. The answer has those of the other connections. */
  | { readonly kind: 'entries'; readonly text: string }
  /** Reads or changes the token store's mark. */
  | { readonly kind: 'mark'; readonly action: MarkAction }
  /** Like `pg_sleep()`. */
  | { readonly kind: 'sleep'; readonly ms: number }
  /** Asks which older timelines the server's present timeline continues, like the command `TIMELINE_HISTORY`. */
  | { readonly kind: 'timeline-history' }

/** The decision of Tidemark or an operator that a server is the primary, as this server stores it. */
export type KeptDecision = Omit<Decision, 'node'>

/** A key with its value, as a read or a write returns it. */
export type Row = {
  readonly key: string
  /** `null`: the key was never written. */
  readonly value: string | null
  /** The value before this one. `null`: there was none. */
  readonly prev: string | null
}

/** The rows that were read or written, in the order of the keys. */
export interface Rows {
  readonly rows: readonly Row[]
}

/** The statements that only ask for the server's state. */
/** Two values of `snapshot` from the query `latest`, the earlier one first. */
export type Snapshots = readonly [string, string]

export type InternalQuery = 'position' | 'check' | 'log-end' | 'latest' | 'timeline-history'

/** The number of a commit, like a GTID. */
export interface CommitNumber {
  readonly origin: string
  readonly number: bigint
}

export interface PositionRow {
  /** The commits of a server that numbers them. Clients of such a server use no position in its log, and no timeline. */
  readonly executed?: Executed
  readonly recovering: boolean
  /** How far a standby has received the log. After a promotion the value stays, until a restart makes it `null`. */
  readonly received: bigint | null
  /** How far a standby has applied the log. On a primary: where the next record will begin (`Wal.insertPosition`). */
  readonly applied: bigint
  /** The timeline that a primary writes or a standby receives. `null` while a standby receives nothing. */
  readonly timeline: number | null
}

export interface CheckRow extends PositionRow {
  /** Decisions on which server is the primary are numbered. This is the highest number in the server's data. */
  readonly decided: number
  readonly system: string
  /** The newest timeline that the server knows, even if it receives nothing at the moment. */
  readonly record: number | undefined
  /** Identifies one run of the server, from its start until it stops. Every start gives a new value. */
  readonly started: string
  readonly geometry: Geometry
}

export interface LogEnd {
  readonly executed?: Executed
  /** The number of the commit that the previous statement of the connection made, if commits are numbered. */
  readonly own?: CommitNumber | undefined
  readonly insert: bigint
  readonly flush: bigint
}

export interface LatestRow extends PositionRow {
  /** How far the log is on disk. */
  readonly flush: bigint
  /** Changes whenever readers begin to see a commit, like `pg_current_snapshot()`. */
  readonly snapshot: string
}

export interface TimelineHistoryRows {
  readonly timeline: number
  /** The older timelines, oldest first. The present one includes each of them up to and including `switchAt`. */
  readonly ancestors: readonly { readonly timeline: number; readonly switchAt: bigint }[]
}

/** The type of the answer to each kind of statement. */
export interface Answers {
  read: Rows
  scan: Rows
  write: Rows
  begin: null
  commit: null
  rollback: null
  sleep: null
  decide: null
  mark: { readonly mark: Mark | undefined }
  entries: { readonly others: readonly ShownEntry[] }
  position: PositionRow
  check: CheckRow
  'log-end': LogEnd
  latest: LatestRow
  log: LogPart & PositionRow
  'timeline-history': TimelineHistoryRows
}

export type AnyAnswer = Answers[keyof Answers]

export type ServerErrorCode =
  /** 25006: a write on a standby, or in a read-only transaction. */
  | 'read-only'
  /** 25P02: an earlier statement of the transaction has failed. */
  | 'transaction-failed'
  /** 40P01, 55P03: a row lock was not free in time. Nothing was written. */
  | 'lock-timeout'
  /** 25001, 25P01: BEGIN inside a transaction, or COMMIT outside one. */
  | 'no-such-transaction'
  /** Deprecated: no simulated server answers with these two. */
  | 'no-stamp'
  | 'not-supported'

/** The server responded to a statement with an error, so the statement certainly had no effect. */
export class ServerError extends Error {
  readonly code: ServerErrorCode
  constructor(code: ServerErrorCode, message: string) {
    super(message)
    this.name = 'ServerError'
    this.code = code
  }
}

/** There was no free connection in time. Nothing was sent. */
export class PoolTimeoutError extends Error {
  constructor(message: string) {
    super(message)
    this.name = 'PoolTimeoutError'
  }
}

/** The connection broke without an answer. The server may have carried out the statement. */
export class ConnectionLostError extends Error {
  constructor(message: string) {
    super(message)
    this.name = 'ConnectionLostError'
  }
}

export interface Geometry {
  /** Bytes in a page. */
  readonly blockSize: number
  /** Bytes in a segment. A multiple of `blockSize`. */
  readonly segmentSize: number
  /** The 64-bit position of the log's beginning. A multiple of `segmentSize`. */
  readonly origin: bigint
}
