/**
 * The records of a history: the clients' requests, the answers, and their times. In a file, each line has one record as JSON.
 *
 * **Values are unique**: no two writes of a key write the same value. A write names the value that it replaced (`prev`). So
 * the versions of a key form a tree, and its root means "never written". Without a failover the tree is a chain. A failover
 * that loses writes makes a branch.
 *
 * A read *includes* a write if it shows the value of that write, or a value that later replaced it, directly or indirectly.
 * So a checker needs no log position, no server's clock, and no information from a router.
 */

/** The guarantee of a session or an answer. `eventual` means no guarantee. */
export type AskedGuarantee = 'eventual' | 'read-your-writes' | 'monotonic-reads' | 'latest' | 'commit-wait'

/** A key and its value. `null`: never written. */
export type ReadValue = readonly [key: string, value: string | null]

/** A key, its new value, and the replaced value: `null` if there was none, absent if it is not known. */
export type WrittenValue = readonly [key: string, value: string, prev?: string | null]

/** One request of a client: a read, a write, or a transaction. The writes of a transaction take effect together. */
export interface OperationRecord {
  readonly type: 'op'
  /** Unique in the recorded history. */
  readonly id: number
  /** The session that the operation belongs to. It may be one user on all devices, or one device. */
  readonly session: string
  /** Milliseconds. The whole recorded history uses one clock. */
  readonly start: number
  /** Absent if no answer came. */
  readonly end?: number
  /** `failed`: it had no effect. `unknown`: it may have had an effect. */
  readonly status: 'ok' | 'failed' | 'unknown'
  /** All values that the operation read, in one snapshot. */
  readonly reads?: readonly ReadValue[]
  readonly writes?: readonly WrittenValue[]
  /** The guarantee that the client requested. Default `read-your-writes`. */
  readonly asked?: AskedGuarantee
  /** The guarantee that the answer claims. Default: the value of `asked`. */
  readonly achieved?: AskedGuarantee
  /** Whether the caller allowed a weaker guarantee than `asked`. Default false. */
  readonly mayDegrade?: boolean
  /** Whether the answer reports that writes of this session may be lost. */
  readonly reportsLoss?: boolean
  /** Whether the answer came from the session's own cache. The cache may only have values that this session wrote or read. */
  readonly fromOwnCache?: boolean
  /** For a write without commit wait: reads with `commit-wait` must show it only this many milliseconds after its end. */
  readonly seenAfterMs?: number
  /** The answer, or an error, had to come within this many milliseconds. */
  readonly deadlineMs?: number
  /**
   * How the operation was served, in words of your choice, such as `primary`. The report counts the operations of each
   * `path`.
   */
  readonly path?: string
  /** The error's message or code, for the counterexample. */
  readonly error?: string
}

/**
 * Says that `value` replaced `prev` as the value of the key. Use it for facts from another source than the clients, such as
 * an audit table or a simulation.
 */
export interface VersionRecord {
  readonly type: 'version'
  readonly key: string
  readonly value: string
  readonly prev: string | null
}

/**
 * The final value of a key, after replication has caught up. An acknowledged write is lost if this value is not its
 * own, and did not replace it, directly or indirectly.
 */
export interface FinalRecord {
  readonly type: 'final'
  readonly key: string
  readonly value: string | null
}

/** A quantity with an upper bound, such as the length of a queue, and the highest value that it reached. */
export interface GaugeRecord {
  readonly type: 'gauge'
  readonly name: string
  readonly value: number
  readonly bound: number
}

export type HistoryRecord = OperationRecord | VersionRecord | FinalRecord | GaugeRecord
