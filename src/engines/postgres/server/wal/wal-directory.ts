/**
 * Proves from the file names in `pg_wal` how much of its parent a timeline includes at least. For roles that cannot
 * read the timeline's history itself.
 *
 * **Words.** PostgreSQL writes its log into numbered files, the segments. A file's name has the timeline and the
 * number. T is the timeline that this primary writes. Its parent is the timeline that T branched from. m is the
 * lowest number of a segment of T.
 *
 * **The claim.** T writes segments from the one in which it began. So T began at m × segment size or later, and
 * includes its parent up to there.
 *
 * **The danger.** PostgreSQL may have removed a lower segment of T. Then m is too high, and the claim would cover
 * records that were cut off.
 *
 * **The proof.** PostgreSQL removes segments by their numbers alone, all up to a certain one (`RemoveOldXlogFiles`:
 * "We ignore the timeline part of the XLOG segment identifiers"). If one pass of removals had removed a segment of T
 * below m, it would have removed the parent's segment m - 1, too. So if segment m - 1 exists, there was no such pass.
 *
 * **Four things could break the proof.** Each is excluded:
 *
 * - *Archiving* can hold back single segments. So `archive_mode` must be `off`. It may have been on before a restart,
 *   so T must have begun in the life of this postmaster: its history file is newer than the start. That also excludes
 *   copies of another server's directory. (Known limit: a clock that was set back by more than the time since the
 *   promotion.)
 * - *A pass at work* has removed some segments and not yet others, and a listing takes time as well. So the directory
 *   is listed twice. In between, the checkpointer must be seen in a state in which it removes nothing. Only the
 *   checkpointer makes these passes.
 * - *Segments that are added later.* Only recovery adds segments of older timelines, and a primary has ended its
 *   recovery. (Known limit: an operator who copies or removes single segments by hand. The manual warns against it.)
 * - *A removal that fails.* That is common only on Windows, where open files cannot be removed. So there is no claim
 *   on Windows. After a crash during a pass, PostgreSQL makes another pass before it accepts connections.
 *
 * **Which timeline is the parent?** The one that has segment m - 1, if there is only one. But a segment of an
 * abandoned branch must not pass for the parent's. A promotion removes the segments beyond its switch point. So in a
 * tidy directory the older segments have no gap, their timelines only grow, and none is above m. In any other
 * directory there is no claim.
 *
 * **Other files.** Names like `.partial`, `.history` and `.backup` do not count. T's recycled segments have higher
 * numbers than the current one, so they do not change m. A promotion may recycle a segment to a number just below the
 * switch point. Then m is too low, and the bound is weaker but true.
 */

/** Two listings of the primary's log directory (`pg_wal`), one after the other. */
export interface WalDirectory {
  readonly segmentSize: bigint
  readonly first: readonly string[]
  readonly second: readonly string[]
}

const SEGMENT = /^[0-9A-F]{24}$/

/**
 * Wait events of a checkpointer that removes nothing: it has no work, or pauses between two writes of a checkpoint.
 * The removals come at the end of a checkpoint. PostgreSQL before 14 does not show the second event, so nothing can
 * be proven until the checkpoint is over.
 */
const NOT_REMOVING = ['CheckpointerMain', 'CheckpointWriteDelay']

const settingsQuery = (timeline: string) => `
SELECT CASE WHEN NOT pg_is_in_recovery() THEN left(pg_walfile_name(pg_current_wal_lsn()), 8) END AS timeline,
       pg_size_bytes(current_setting('wal_segment_size'))::text AS segment_size,
       ((SELECT modification FROM pg_ls_waldir() WHERE name = '${timeline}.history') > pg_postmaster_start_time())::text AS began_here,
       current_setting('archive_mode') AS archive_mode,
       current_setting('dynamic_shared_memory_type') AS shared_memory`
const LIST = 'SELECT name FROM pg_ls_waldir()'
const CHECKPOINTER = "SELECT wait_event FROM pg_stat_activity WHERE backend_type = 'checkpointer'"

/**
 * Finds out from which timeline `timeline` branched off, and how much of that parent it includes at least. Asks a
 * primary that is on `timeline`. Resolves to `undefined` when nothing can be proven. `query` runs one statement in a
 * transaction of its own. Rejects when `query` rejects: for a role that may not list the directory, for example.
 */
export async function ancestorFromWalDirectory(
  query: (sql: string) => Promise<Record<string, unknown>[]>,
  timeline: number,
): Promise<Ancestor | undefined> {
  const names = async () => (await query(LIST)).map(row => String(row.name))
  const hex = timeline.toString(16).toUpperCase().padStart(8, '0')
  const [settings] = await query(settingsQuery(hex))
  if (settings?.timeline !== hex || settings.began_here !== 'true') return undefined
  // Windows is the only system where shared memory is of the type `windows`.
  if (settings.archive_mode !== 'off' || settings.shared_memory === 'windows') return undefined

  const first = await names()
  const [checkpointer] = await query(CHECKPOINTER)
  if (!NOT_REMOVING.includes(String(checkpointer?.wait_event))) return undefined

  return ancestorFromNames(timeline, { segmentSize: BigInt(String(settings.segment_size)), first, second: await names() })
}

/**
 * Finds the parent of a timeline by the names of the log files. `undefined` when the proof at the top of this file
 * does not hold.
 */
export function ancestorFromNames(timeline: number, directory: WalDirectory): Ancestor | undefined {
  const first = segmentsOf(directory.first, directory.segmentSize)
  const second = segmentsOf(directory.second, directory.segmentSize)
  if (first === undefined || second === undefined) return undefined
  const own = first.filter(segment => segment.timeline === timeline).map(segment => segment.number)
  const begin = own.reduce<bigint | undefined>((least, n) => (least === undefined || n < least ? n : least), undefined)
  if (begin === undefined || new Set(own).size !== own.length || !isUnbroken(own)) return undefined

  const older = first.filter(segment => segment.timeline !== timeline)
  const left = second.filter(segment => segment.timeline !== timeline)
  const same = older.length === left.length && older.every((segment, index) => segment.name === left[index]!.name)
  if (!same) return undefined
  if (older.some(segment => segment.timeline > timeline || segment.number > begin)) return undefined
  if (!isInOrder(older)) return undefined
  const before = older.filter(segment => segment.number < begin)
  if (!isUnbroken(before.map(segment => segment.number))) return undefined
  const parents = before.filter(segment => segment.number === begin - 1n)
  if (parents.length !== 1) return undefined
  return { timeline: parents[0]!.timeline, includedUpTo: begin * directory.segmentSize, exact: false }
}

interface Segment {
  readonly name: string
  readonly timeline: number
  readonly number: bigint
}

/**
 * Finds the complete segments among the names of files. Sorts them by number, and then by timeline. `undefined` when
 * a name does not fit the segment size.
 */
function segmentsOf(names: readonly string[], segmentSize: bigint): Segment[] | undefined {
  if (segmentSize <= 0n || 0x1_0000_0000n % segmentSize !== 0n) return undefined
  const perLog = 0x1_0000_0000n / segmentSize
  const segments: Segment[] = []
  for (const name of names) {
    if (!SEGMENT.test(name)) continue
    const low = BigInt(`0x${name.slice(16)}`)
    if (low >= perLog) return undefined
    const number = BigInt(`0x${name.slice(8, 16)}`) * perLog + low
    segments.push({ name, timeline: Number.parseInt(name.slice(0, 8), 16), number })
  }
  return segments.sort((a, b) => Number(a.number - b.number) || a.timeline - b.timeline)
}

/** Whether the numbers have no gap. */
function isUnbroken(numbers: readonly bigint[]): boolean {
  const sorted = [...new Set(numbers)].sort((a, b) => Number(a - b))
  return sorted.every((n, index) => index === 0 || n === sorted[index - 1]! + 1n)
}

/** Whether the timelines only grow with the numbers. */
function isInOrder(sorted: readonly Segment[]): boolean {
  return sorted.every((segment, index) => index === 0 || segment.timeline >= sorted[index - 1]!.timeline)
}

/** One older timeline in a timeline's history. */
export interface Ancestor {
  readonly timeline: number
  /** The newer history includes this timeline up to and including this LSN. */
  readonly includedUpTo: bigint
  /**
   * Whether the newer history includes nothing beyond `includedUpTo`. False: it includes at least that much, and we
   * do not know how much more.
   */
  readonly exact: boolean
}
