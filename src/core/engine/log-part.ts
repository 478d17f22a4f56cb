/** What `Engine.readLog` tells of the primary's WAL. */

/** A record of the log, as far as it matters for tables. */
export type LogRecord =
  /** A transaction or subtransaction has changed rows. Without `tables`, it may have changed any table. */
  | { readonly kind: 'change'; readonly transaction: string; readonly tables?: readonly string[] | undefined }
  | {
      readonly kind: 'commit' | 'abort'
      readonly transaction: string
      /** Those that end with it. Their changes are logged under their own names. */
      readonly subtransactions: readonly string[]
      /** Where the record ends. A replica that has applied this offset shows the commit. */
      readonly end: bigint
    }

/** A part of the primary's log, without gaps. */
export interface LogPart {
  /** In the order of the log. */
  readonly records: readonly LogRecord[]
  /** Where the part ends, and the next one begins. */
  readonly to: bigint
  /** Whether the names of tables may have changed their meaning since the previous part. Default false. */
  readonly isSchemaChanged?: boolean | undefined
  /**
   * Every transaction that has ended after the request's `previous` answer, and by its `answer`. It may name others too.
   * Default: not known, so reads need all commits until the log has been read up to the answer.
   */
  readonly ended?: readonly string[] | undefined
  /** How many records the primary had to decode. Default: the number of `records`. */
  readonly decoded?: number | undefined
  /** How long this part has kept the primary busy, in milliseconds. Default: as long as the call took. */
  readonly busyMs?: number | undefined
}

/** The part of the log that will be asked for after the primary's next answer. */
export interface ExpectedPart {
  readonly from: bigint
  /** None will be, if that is the answer's `ended`. */
  readonly unlessEnded: string | undefined
}

/** The server does not offer its log, as without a privilege. The message says why. */
export class LogUnavailable extends Error {}
