/** Events that must happen at least once in a run of many seeds. The run proves nothing about an event that never happened. */
import { COPIES } from './copies.ts'
import type { Focus } from './focus.ts'
import type { Coverage } from './seed-report.ts'

const FAULTS = [
  'crash', 'freeze', 'cut', 'cut-replication', 'slow-link', 'slow-replication', 'delay-replay', 'pause-replay', 'lose-answers', 'reset',
  'rebuild', 'failover', 'split', 'stray', 'clock-jump', 'clock-drift', 'join', 'leave', 'store-fails', 'store-cut', 'cache-fails', 'router-restart',
] // biome-ignore format: a list of words
const RUNGS = ['replica', 'wait', 'primary', 'sticky', 'quorum(majority)', 'sessionCache', 'stale']
const GUARANTEES = ['eventual', 'read-your-writes', 'monotonic-reads', 'latest']
const REROUTES = ['new-incarnation', 'not-caught-up', 'unreachable']
const VERDICTS = ['possibly-lost', 'foreign', 'unknown']
const PRESETS = ['leader-reads', 'token-fence', 'quorum', 'write-through-cache', 'fence-on-write', 'fastest']
const FATES = ['request-lost', 'response-lost', 'response-doubled']
const FORGERIES = ['altered', 'cut', 'of-another-user']
const ERRORS = [
  'TIDEMARK_NOT_SERVED', 'TIDEMARK_NOT_READY', 'TIDEMARK_LOST_WRITE', 'TIDEMARK_NOT_APPLIED', 'TIDEMARK_NO_PRIMARY', 'TIDEMARK_OUTCOME_UNKNOWN',
] // biome-ignore format: a list of words
const OTHERS = [
  'commit asynchronous', 'commit in doubt', 'write acknowledged by a policy',
  'write not acknowledged in time', 'loss reported', 'loss by a commit that nobody can tell', 'token store fails: never',
  'token store fails: gets', 'token store fails: raises', 'cached value served', 'known user without a token', 'scoped action',
  'action read', 'action write', 'action transaction', 'action snapshot', 'action cached', 'error gave up', 'membership change refused',
  'request to an idle router', 'request stayed', 'request moved',
] // biome-ignore format: a list of words

const LATEST = [
  'whole database', 'read of such a session', 'single read', 'read without a session', 'outside write', 'outside write, asynchronous',
  'open transaction', 'replica served', 'replica served, by table', 'replica served in a world with a promotion',
] // biome-ignore format: a list of words

const COMMIT_WAIT = [
  'single write, ok', 'single write, unknown', 'transaction write, ok', 'rollback write, failed', 'skipped write, ok', 'replica served',
  'write skipped a replica',
  'replica served a session', 'replica served, with numbered commits', 'replica served in a world with a promotion',
  'caller stayed', 'caller moved',
].map(each => `commit wait: ${each}`) // biome-ignore format: a list of words

const SHARED_WRITES = [
  'after', 'transaction', 'transaction without a session', 'beside a rollback', 'replica served a user', 'replica served an object',
].map(each => `shared writes: ${each}`).concat('fault store-forgets') // biome-ignore format: a list of words

const NUMBERED = ['fault lose-tail', 'numbered: number used again, and seen', 'numbered: replica skips a commit']

const REGION_FAULTS = [
  'cut', 'slow-link', 'pause', 'standby-behind', 'crash', 'failover', 'router-restart', 'clock-jump',
] // biome-ignore format: a list of words
const REGION_OTHERS = ['new device', 'read served by another region', 'loss told', 'commits skipped']

/** What must happen in worlds with several regions. */
const REGIONS = [...REGION_FAULTS.map(each => `fault ${each}`), ...REGION_OTHERS].map(each => `regions: ${each}`)

export const EXPECTED: readonly string[] = [
  ...FAULTS.map(each => `fault ${each}`),
  ...RUNGS.map(each => `rung ${each}`),
  ...GUARANTEES.map(each => `guarantee ${each}`),
  ...REROUTES.map(each => `reroute ${each}`),
  ...VERDICTS.map(each => `verdict ${each}`),
  ...PRESETS.map(each => `preset ${each}`),
  ...FATES.map(each => `carrier ${each}`),
  ...FORGERIES.map(each => `forged ${each}`),
  ...ERRORS.map(each => `error ${each}`),
  ...OTHERS,
  ...COPIES.map(each => `copy: ${each}`),
  ...LATEST.map(each => `latest: ${each}`),
  ...COMMIT_WAIT,
  ...SHARED_WRITES,
  'fault stop-process',
  'fault overload',
  'reason replica-overloaded',
  'fault stuck-replicas',
  'reason replica-stuck',
  'stuck replica served',
  'fault unseen-failover',
  'quorum without a primary',
  'quorum without a primary or a token',
  'fault unlist',
  'fault lose-entry',
  'fault authority-fails',
  'failover inside the model, with an authority',
  'failover inside the model, without an authority',
  ...['resumed', 'timed-out', 'refused'].map(each => `failover wait ${each}`),
  ...NUMBERED,
  ...REGIONS,
]

/** `only`: the run had only one kind of world. */
export function neverHappened(coverage: Coverage, only?: Focus): readonly string[] {
  const ofOneCluster = only?.commitWait ? COMMIT_WAIT : only?.sharedWrites ? SHARED_WRITES : EXPECTED
  return (only?.regions ? REGIONS : ofOneCluster).filter(what => (coverage[what] ?? 0) === 0)
}
