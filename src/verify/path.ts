import type { Outcome } from '../core/events/outcome.ts'
import type { AskedGuarantee } from '../testing/history/record.ts'

/** The answer to a write. `prev` is the value that the write replaced, or `undefined` if the path does not return it. */
export interface Written {
  readonly prev: string | null | undefined
  /** Whether the answer warns that earlier writes of this user have not arrived from another region yet. Default false. */
  readonly lacksEarlier?: boolean
}

export interface Seen {
  /** `null`: the key has no value. */
  readonly value: string | null
  readonly outcome: Pick<Outcome, 'node' | 'rung' | 'guarantee' | 'possiblyLost' | 'stalenessMs'>
}

/** The region where a user is now. */
export interface Place {
  /** The replica in this region that an application without Tidemark would read from. */
  readonly nearest: string
  /** Whether the node is in this region. */
  has(node: string): boolean
}

/** A test user who writes and reads on one path (one way from an application to its data). Runs one operation at a time. */
export interface Client {
  write(key: string, value: string): Promise<Written>
  read(key: string): Promise<Seen>
  /** Default: there is only one region. */
  readonly place?: Place
}

/** One of the tested ways from an application to its data, for example by `db.pool`, or by HTTP with a cookie. */
export interface Path {
  readonly name: string
  /** The guarantee that the path's sessions ask for. Default `read-your-writes`. */
  readonly asked?: AskedGuarantee
  /** Whether the path's ladder may give less than the guarantee asked for. The outcome then says so. Default false. */
  readonly mayDegrade?: boolean
  /**
   * Whether the path's users read without their token, as on a new device. Then Tidemark cannot know what they have
   * written, and cannot report that it is lost. So if the outcome of a read says `eventual`, the user counts as
   * warned that writes may be lost. Default false.
   */
  readonly hasNoToken?: boolean
  /** If true, every second client only reads, and reads what the client before it writes. Default false. */
  readonly readers?: boolean
  /** Whether a client's writes are somebody else's: its reads carry no token, and belong to another session. Default false. */
  readonly readsOthers?: boolean
  client(index: number): Client
}
