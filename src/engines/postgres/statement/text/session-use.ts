/** What a statement depends on besides replicated rows, and what it leaves in its session. */

/** What a statement does with the values that a session keeps for `lastval()` and `currval()`. */
export interface SequenceUse {
  readonly readsSequences: boolean
  /** Any write counts, since a column's default may call `nextval()`. */
  readonly advancesSequences: boolean
}

export interface SessionUse extends SequenceUse {
  /**
   * The settings that may be read by name, or by an extension in C: in lower case, and sorted. `pg_settings` may not
   * list those with a dot. `any`: a name is computed, or code is not understood.
   */
  readonly readsSettings: readonly string[] | 'any'
  /**
   * What may outlast the statement in its session. The values of sequences do not count, nor do locks
   * that end with the transaction.
   *
   * - `settings`: only settings. Code that makes a setting, or leaves a cursor open, for its transaction counts, too.
   * - `anything`: also session locks, temporary objects, prepared statements, channels, the seed of `random()`.
   *
   * `Statement.sets` tells the text's own local settings, and its calls of `set_config` with a constant name. Those
   * do not count here.
   */
  readonly leaves: 'nothing' | 'settings' | 'anything'
  /** Whether it may use the time at which its transaction began, as `now()` does, or may make a setting. */
  readonly dependsOnTransaction: boolean
  /** Whether it may read the current time. */
  readonly usesClock: boolean
  /** A name whose value each server has for itself, such as its locks or statistics. `undefined`: it reaches none. */
  readonly localName: string | undefined
  /** A name whose value on a replica is only close to the primary's, such as a size. `undefined`: it reaches none. */
  readonly approximateName: string | undefined
}

export const NO_USE: SessionUse = Object.freeze({
  readsSettings: [],
  leaves: 'nothing',
  dependsOnTransaction: false,
  usesClock: false,
  localName: undefined,
  approximateName: undefined,
  readsSequences: false,
  advancesSequences: false,
})
export const ANY_USE: SessionUse = Object.freeze({
  readsSettings: 'any',
  leaves: 'anything',
  dependsOnTransaction: true,
  usesClock: true,
  localName: undefined,
  approximateName: undefined,
  readsSequences: true,
  advancesSequences: true,
})
export const OF_TRANSACTION: SessionUse = Object.freeze({ ...NO_USE, dependsOnTransaction: true })
export const USES_CLOCK: SessionUse = Object.freeze({ ...NO_USE, usesClock: true })
export const USES_START_TIME: SessionUse = Object.freeze({ ...OF_TRANSACTION, usesClock: true })
export const LEAVES_SETTINGS: SessionUse = Object.freeze({ ...OF_TRANSACTION, leaves: 'settings' })
/** A function's open cursor ties its transaction to one server, as a function's local setting does. */
export const LEAVES_CURSOR = LEAVES_SETTINGS
export const LEAVES_ANYTHING: SessionUse = Object.freeze({ ...NO_USE, leaves: 'anything' })
export const ADVANCES_SEQUENCES: SessionUse = Object.freeze({ ...NO_USE, advancesSequences: true })
export const READS_SEQUENCES: SessionUse = Object.freeze({ ...NO_USE, readsSequences: true })

export const showingLocal = (localName: string): SessionUse => ({ ...NO_USE, localName })
export const showingApproximate = (approximateName: string): SessionUse => ({ ...NO_USE, approximateName })

/** `name` is `undefined` if it is computed. */
export const reading = (name: string | undefined): SessionUse => ({
  ...NO_USE,
  readsSettings: name === undefined ? 'any' : [name],
})

/** `SET seed` is `setseed()`: no query can ask for its effect. */
export const changing = (name: string | undefined): SessionUse =>
  name === 'seed' ? { ...LEAVES_SETTINGS, leaves: 'anything' } : LEAVES_SETTINGS

/** PostgreSQL compares names of settings without regard to case, but only in ASCII. */
export const settingName = (name: string): string => name.replace(/[A-Z]+/g, part => part.toLowerCase())

const LEAVES = ['nothing', 'settings', 'anything'] as const

export const leavesMore = (one: SessionUse, other: SessionUse): boolean =>
  LEAVES.indexOf(one.leaves) > LEAVES.indexOf(other.leaves)

/** More names count as `any`. So one text cannot take much time, or fill the lists of settings that servers are asked for. */
const MAX_NAMES = 100

/** For the log, when a read stays on the primary because of `any`. */
export const UNKNOWN_SETTINGS_WARNING = `the primary serves a read that may use a setting whose name is not known, or more than ${MAX_NAMES} settings. Give current_setting() constant names`

export function joined(one: SessionUse, other: SessionUse): SessionUse {
  if (one === NO_USE || one === other) return other
  if (other === NO_USE) return one
  const [a, b] = [one.readsSettings, other.readsSettings]
  const names = a === 'any' || b === 'any' ? undefined : new Set([...a, ...b])
  return {
    readsSettings: names === undefined || names.size > MAX_NAMES ? 'any' : [...names].sort(),
    leaves: leavesMore(one, other) ? one.leaves : other.leaves,
    dependsOnTransaction: one.dependsOnTransaction || other.dependsOnTransaction,
    usesClock: one.usesClock || other.usesClock,
    localName: one.localName ?? other.localName,
    approximateName: one.approximateName ?? other.approximateName,
    readsSequences: one.readsSequences || other.readsSequences,
    advancesSequences: one.advancesSequences || other.advancesSequences,
  }
}
