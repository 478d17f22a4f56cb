/** Records the requests and answers of clients, as a history for the checker. */
import type { AskedGuarantee, OperationRecord, ReadValue, WrittenValue } from '../../src/testing/history/record.ts'
import type { Mix } from './mixes.ts'

/** The value of each key on one server. */
export type Values = ReadonlyMap<string, string>

/** An operation while it is running, with more facts than its record will have. */
export interface Noted {
  readonly id: number
  readonly session: string
  readonly user: string | undefined
  readonly device: string
  readonly start: number
  end?: number
  status: OperationRecord['status']
  reads?: readonly ReadValue[]
  writes?: readonly WrittenValue[]
  /** The values in a lost response. The author's own cache may have them. */
  unheard?: readonly ReadValue[]
  asked: AskedGuarantee
  achieved?: AskedGuarantee
  mayDegrade?: boolean
  reportsLoss?: boolean
  fromOwnCache?: boolean
  /** Unlike `path`, this is also set if the shared cache has loaded the value. */
  byQuorum?: boolean
  seenAfterMs?: number
  /** The values that a write which has failed has told its caller of. */
  met?: readonly WrittenValue[]
  deadlineMs?: number
  path?: string
  error?: string
  /** The answer to the COMMIT was lost, and the client got an error that says so. */
  doubted?: boolean
  /** When the application got that error. */
  doubtedAt?: number
  /** The device had no token, and its user is known. */
  tokenless?: boolean
  /** The token store did not tell the user's position, so the primary's position stood for it. */
  unaided?: boolean
  /** The token store lacked the write's position at its acknowledgement. */
  unstored?: boolean
  /** Besides, the primary took no mark in time, and the router logged that. */
  unmarked?: boolean
  /** The read said `eventual`, because the token store's mark could not be read without a primary. */
  lacksFloor?: boolean
  /** Replicas held rows of two primaries when the read ended. */
  mixes?: readonly Mix[]
  /** The ladder's pin had ended, but these replicas still lacked writes of the session. */
  unpinnedBehind?: readonly string[]
  /** An old primary acknowledged the write, although the router knew the new one or only had to ask it. */
  overlooked?: boolean
  /** All values on the server that served an unscoped read, by key. Only for the simulator's own rules. */
  served?: Values
  /** The incarnations that the operation's process took for the primary meanwhile. */
  primaries?: readonly string[]
  /** The client has no session. If it writes, it uses no router. */
  outside?: boolean
  /** The earlier reads of the same page. */
  earlier?: readonly Noted[]
  /** The node that served a read of a page. */
  node?: string
}

/** One value, and the operation that wrote it. */
export interface Write {
  readonly by: Noted
  readonly key: string
  readonly value: string
}

export function writesOf(operations: readonly Noted[]): Write[] {
  return operations.flatMap(by => (by.writes ?? []).map(([key, value]) => ({ by, key, value })))
}

export class Recorder {
  readonly noted: Noted[] = []

  begin({ session, user, device, start, asked }: Pick<Noted, 'session' | 'user' | 'device' | 'start' | 'asked'>): Noted {
    const noted: Noted = { id: this.noted.length + 1, status: 'unknown', session, user, device, start, asked }
    this.noted.push(noted)
    return noted
  }
}

/** Fields that do not go into the record, or not always. */
const UNRECORDED: ReadonlySet<keyof Noted> = new Set([
  'user',
  'device',
  'doubted',
  'doubtedAt',
  'tokenless',
  'unaided',
  'unstored',
  'unmarked',
  'lacksFloor',
  'byQuorum',
  'mixes',
  'served',
  'primaries',
  'outside',
  'earlier',
  'node',
  'unpinnedBehind',
  'overlooked',
  'unheard',
  'met',
  'fromOwnCache',
] as const)

/**
 * The record of an operation has only facts that a client can know. `joined`: the sessions of the history are users, not devices.
 *
 * An author's own cache belongs to the user. So if sessions are devices, the record does not mention the cache, and
 * `checkOwnCaches` checks it.
 */
export function recordOf(noted: Noted, joined: boolean): OperationRecord {
  const record: Record<string, unknown> = { type: 'op' }
  let name: keyof Noted
  for (name in noted) if (!UNRECORDED.has(name)) record[name] = noted[name]
  if (noted.fromOwnCache && (joined || noted.user === undefined)) record.fromOwnCache = true
  return record as unknown as OperationRecord
}
