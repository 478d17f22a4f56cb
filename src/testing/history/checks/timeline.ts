import { includes, type Operation, precedes, type Version } from '../version.ts'

/**
 * How many earlier versions one check looks at, at most. If that is not enough, the result is `undecided`. Many steps
 * are needed only if the recorded history does not say which versions were replaced.
 */
const MAX_STEPS = 64

export interface Entry {
  readonly version: Version
  readonly operation: Operation
  /**
   * A version includes the versions that it replaced. This is the index of the newest earlier entry that this entry's version
   * does not certainly include. -1: there is none.
   */
  readonly uncovered: number
  /**
   * One failover may explain why a later operation lacks this entry's version and some earlier ones. This is the
   * index of the newest earlier entry that it does not explain. -1: there is none.
   */
  readonly unexcused: number
}

/**
 * Decides whether `operation` may lack a version that its session wrote or read before, because a failover lost that
 * version. A read may lack it only if the session was told of the loss. `maybe`: the recorded history does not decide
 * that.
 */
export type Excuse = (did: Entry, operation: Operation) => 'yes' | 'maybe' | 'no'

/**
 * The result of `Timeline.missing`. An entry: the operation wrongly lacks this earlier version. `nothing`: it lacks
 * none. `undecided`: the recorded history does not decide that. `vacuous`: there was no earlier entry to check.
 */
export type Missing = Entry | 'nothing' | 'undecided' | 'vacuous'

/**
 * The versions of one key that a session wrote (or read), in the order of the operations' ends. The versions that the
 * session reads or writes later must include them all.
 *
 * A version includes all versions that it replaced, directly or indirectly. So each entry stores which earlier
 * entries it covers. If the versions form a single chain, a check takes one step, however long the session is.
 */
export class Timeline {
  readonly #entries: Entry[]

  /** The version and operation of the first entry. */
  constructor(version: Version, operation: Operation) {
    // An array literal, since most timelines have one entry, and an array that grows reserves more memory.
    this.#entries = [{ version, operation, uncovered: -1, unexcused: -1 }]
  }

  get last(): Entry {
    return this.#entries[this.#entries.length - 1]!
  }

  /** Adds a version. Call it in the order of the operations' ends; for equal ends, in the order of their starts. */
  add(version: Version, operation: Operation): void {
    const last = this.#entries.length - 1
    let uncovered = last
    // It is sound to stop early: later checks then only take more steps.
    for (let steps = 0; uncovered >= 0 && steps < MAX_STEPS; steps++) {
      const earlier = this.#entries[uncovered]!
      if (includes(version, earlier.version) !== true) break
      uncovered = earlier.uncovered
    }

    let unexcused = last
    for (let steps = 0; version.fate !== 'kept' && unexcused >= 0 && steps < MAX_STEPS; steps++) {
      const earlier = this.#entries[unexcused]!
      if (!excusesToo(version, operation, earlier)) break
      unexcused = earlier.unexcused
    }

    this.#entries.push({ version, operation, uncovered, unexcused })
  }

  /**
   * Finds the newest earlier entry that `shown` does not include, although `excuse` does not allow that. An entry counts as
   * earlier if its operation ended before `operation` began.
   */
  missing(shown: Version, operation: Operation, excuse: Excuse): Missing {
    let index = this.#countBefore(operation.start) - 1
    if (index < 0 || !precedes(this.#entries[0]!.operation, operation)) return 'vacuous'

    let undecided = false
    for (let steps = 0; index >= 0; steps++) {
      if (steps === MAX_STEPS) return 'undecided'
      const entry = this.#entries[index]!
      const included = includes(shown, entry.version)
      if (included === true) {
        index = entry.uncovered
      } else if (!precedes(entry.operation, operation)) {
        index--
      } else {
        const excused = excuse(entry, operation)
        if (excused === 'no' && included === false) return entry
        if (excused !== 'yes') undecided = true
        index = excused === 'no' ? index - 1 : entry.unexcused
      }
    }

    return undecided ? 'undecided' : 'nothing'
  }

  /** The number of entries whose operation ended at `time` or earlier. */
  #countBefore(time: number): number {
    if (this.last.operation.end <= time) return this.#entries.length
    let low = 0
    let high = this.#entries.length
    while (low < high) {
      const middle = (low + high) >>> 1
      if (this.#entries[middle]!.operation.end <= time) low = middle + 1
      else high = middle
    }
    return low
  }
}

/**
 * Whether an operation that may lack `version` because of a loss may also lack the earlier entry. A report of a loss covers
 * earlier operations, but not the writes of the operation that reported it.
 */
function excusesToo(version: Version, operation: Operation, earlier: Entry): boolean {
  return (
    earlier.version.fate === version.fate &&
    earlier.operation.start <= operation.start &&
    earlier.operation.record.reportsLoss !== true &&
    includes(version, earlier.version) === true
  )
}
