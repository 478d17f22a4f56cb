import { relation } from '../evidence.ts'
import type { Findings } from '../findings.ts'
import type { History } from '../history.ts'
import type { RuleName } from '../rules.ts'
import type { Operation } from '../version.ts'
import { includes, type Version } from '../version.ts'
import { byOperation, quote } from '../words.ts'
import { excuseOfWrites } from './session-guarantees.ts'
import type { Missing } from './timeline.ts'

/** For each key of a snapshot, we check at most this many versions of other keys. With more, the case is undecided. */
const MAX_CHECKED = 32

/**
 * Checks a read of several keys in one snapshot. Three rules apply across keys:
 *
 * - `atomic-visibility`: writes that take effect together are visible together.
 * - `monotonic-writes`: a snapshot with a write also has the earlier writes of the same session.
 * - `writes-follow-reads`: a snapshot with a write also has everything that the writer had read before.
 *
 * A key is checked only if the recorded history has a write that led to another key's value in the snapshot.
 */
export function checkSnapshot(read: Operation, history: History, findings: Findings): void {
  if (read.reads.length < 2) return
  // If the operation read a key twice, the later read counts.
  const versions = [...new Map(read.reads.map(version => [version.of, version])).values()]
  versions.sort((a, b) => b.newestStart - a.newestStart)
  for (const shown of versions) checkShown({ read, shown, versions }, history, findings)
}

/** One value that a read returned, together with everything else that the same read returned. */
interface Shown {
  readonly read: Operation
  readonly shown: Version
  /** All versions of the snapshot, the newest first. */
  readonly versions: readonly Version[]
}

function checkShown(about: Shown, history: History, findings: Findings): void {
  const { shown, versions } = about
  const written = versions.some(version => version !== shown && version.newestStart !== Number.NEGATIVE_INFINITY)
  if (!written) return

  const effects = mayShowMore(about)
  checkEffects('monotonic-writes', about, effects, findings, writer =>
    history.logOf(writer, shown.of)?.written?.missing(shown, writer, excuseOfWrites),
  )
  checkEffects('writes-follow-reads', about, effects, findings, writer =>
    history.logOf(writer, shown.of)?.seen?.missing(shown, writer, excuseOfWrites),
  )

  if (versions.some(version => version !== shown && version.together)) {
    checkEffects('atomic-visibility', about, effects, findings, writer => missingOfTogether(shown, writer))
  }
}

/** The versions of other keys to check. `more`: there are more than {@link MAX_CHECKED}. */
interface Effects {
  readonly checked: readonly Version[]
  readonly more: boolean
}

/**
 * Finds versions that may prove that a snapshot is inconsistent.
 *
 * A transaction has read several keys, and saw the version `shown` of one key. This function looks at what the
 * transaction saw of the other keys. It returns the versions whose writers may have known a newer version of the
 * first key. If one of them did, the transaction saw the keys at different moments, and not in one snapshot.
 *
 * A newer version of the first key appeared at `shown.outgrown` or later. So only a writer that began after that
 * moment can have known it.
 *
 * If the database gives real snapshots, there are few such versions, and the check takes linear time. Otherwise, each
 * pair of keys could need a walk over the whole recorded history of a key. So the number of steps has a limit.
 */
function mayShowMore({ read, shown, versions }: Shown): Effects {
  const checked: Version[] = []
  let steps = 0
  for (const version of versions) {
    if (version.newestStart < shown.outgrown) break
    if (version === shown) continue
    for (let effect: Version | undefined = version; effect && effect.newestStart >= shown.outgrown; effect = effect.parent) {
      if (++steps > MAX_CHECKED) return { checked, more: true }
      const { writer } = effect
      if (writer === undefined || writer === read || writer.start < shown.outgrown) continue
      checked.push(effect)
    }
  }

  return { checked, more: false }
}

type Lacks = (writer: Operation) => Missing | Lack | undefined

interface Lack {
  readonly version: Version
  readonly operation: Operation
}

function checkEffects(rule: RuleName, about: Shown, { checked, more }: Effects, findings: Findings, lacks: Lacks): void {
  let undecided = more
  for (const effect of checked) {
    const lack = lacks(effect.writer!)
    if (typeof lack === 'object') {
      violated(rule, about, effect, lack, findings)
      return
    }
    if (lack === 'undecided') undecided = true
  }
  if (undecided) findings.undecided(rule)
  else findings.holds(rule)
}

function missingOfTogether(shown: Version, writer: Operation): Lack | 'undecided' | undefined {
  const version = writer.writes.findLast(({ of }) => of === shown.of)
  const included = version === undefined || includes(shown, version)
  if (included === undefined) return 'undecided'
  return included ? undefined : { version: version!, operation: writer }
}

function violated(rule: RuleName, { read, shown, versions }: Shown, effect: Version, lack: Lack, findings: Findings): void {
  findings.violated(rule, () => {
    const writer = effect.writer!.record
    const because = lack.operation.record
    const shows = versions.find(version => version.of === effect.of)!
    const what = `${quote(lack.version.value)} of ${quote(shown.key)}`
    const then = `${quote(effect.value)} of ${quote(effect.key)}`
    const happened =
      rule === 'atomic-visibility'
        ? `${byOperation(writer)} wrote ${what} and ${then} together`
        : `${byOperation(because)} ${rule === 'monotonic-writes' ? 'wrote' : 'read'} ${what}; ` +
          `operation ${writer.id}, which began later, wrote ${then}`
    const shownOf = `of ${quote(shown.key)} ${quote(shown.value)}`
    return {
      message: `${happened}; operation ${read.record.id} shows the latter, and ${shownOf}, without the former`,
      session: writer.session,
      key: shown.key,
      records: [...new Set([read.record, writer, because])],
      context: [...shows.records(), ...relation(shows, effect), ...relation(effect, shows), ...relation(shown, lack.version)],
    }
  })
}
