import { expect, test } from 'vitest'
import { answer, SYSTEM } from '../../../test/core/fixtures.ts'
import { Node } from '../node/node.ts'
import { lineageOf } from '../position/timeline.ts'
import { choosePrimary, SILENT_AFTER } from './choose-primary.ts'
import type { Claim } from './claim.ts'
import { Claims } from './claims.ts'
import type { Evidence } from './evidence.ts'
import { whyNoPrimary } from './why-refused.ts'

/** A server writes a timeline, or follows one. Timeline n began at the time 10 n. The last polls were at 100. */
type Server = Partial<
  Pick<Claim, 'decided' | 'isStray' | 'restartedAt' | 'senders'> & Record<'unanswered' | 'observedAt' | 'record', number>
> & {
  /** When a standby's WAL receiver was first seen, and when it has replaced another. */
  readonly receiver?: { readonly sourceSince: number; readonly pointedAt?: number }
  readonly writes?: number
  readonly follows?: number
}

/** What the process knows besides. Its primary in use is `a`, unless it `starts`. */
interface Process {
  readonly starts?: true
  readonly hasRested?: true
  /** Who has chosen `b`. */
  readonly by?: 'authority' | 'operator'
}

/** The servers are called a, b, c and d. The result is frozen, so a rule that changes it throws. */
function evidenceOf(servers: readonly Server[], { starts, hasRested, by }: Process = {}): Evidence {
  const claims = new Claims()
  const nodes = servers.map((server, i) => {
    const { writes, follows, decided = 0, unanswered = 0, observedAt = 100, record, receiver, ...ofClaim } = server
    const timelineId = writes ?? follows!
    const timeline = lineageOf(SYSTEM, timelineId)
    const node = new Node({ id: 'abcd'[i]! })
    node.noteIdentity(answer(writes ? 'primary' : 'replica', 0, 0, { incarnation: node.id }))
    if (unanswered === 0) node.setProblem(undefined)
    Object.assign(node.health, { reachable: unanswered === 0, unanswered, observedAt })
    Object.assign(node.position, { timeline, decided, record: record ?? timelineId, ...receiver })
    if (writes) {
      const before = { at: 10 * timelineId - 5, applied: 0n, timeline, incarnation: node.id, role: 'replica' } as const
      claims.enter(node, timelineId, timeline, answer('primary', 0, 10 * timelineId, { decided, incarnation: node.id }), before)
      Object.freeze(Object.assign(claims.of(node)!, ofClaim))
    }
    for (const part of [node, node.health, node.position]) Object.freeze(part)
    return node
  })
  const inUse = starts ? undefined : claims.of(nodes[0]!)
  return Object.freeze({ nodes, claims, inUse, hasRested: hasRested ?? false, appointed: by && { node: nodes[1]!, by } })
}

const OLD = { writes: 1 }
const NEW = { writes: 2 }
const SILENT = { ...OLD, unanswered: SILENT_AFTER }
const RESTARTED = { ...OLD, restartedAt: 50 }
const STRAY = { ...NEW, isStray: true }
const withSenders = (count: number, sincePromotion?: number) => ({
  ...NEW,
  senders: { count, sincePromotion, lastReplayedAt: undefined },
})
const WITH_CASCADE = withSenders(1, 0)
const CASCADING = { follows: 2, receiver: { sourceSince: 0 } }
const POINTED = { follows: 2, receiver: { sourceSince: 31, pointedAt: 30 } }
const [OF_OLD, OF_NEW] = [{ follows: 1 }, { follows: 2 }]
const decided = (server: Server, number = 1) => ({ ...server, decided: number })
const STARTS = { starts: true } as const
const RESTED = { hasRested: true } as const

test.for<[string, string, Server[], Process?]>([
  ['authority: use b', 'against all other evidence', [decided(OLD), STRAY, OF_OLD], { by: 'authority' }],
  ['authority: refuse not-ready', 'its server is still a standby', [OLD, OF_OLD], { by: 'authority' }],
  ['operator: use b', 'a stray', [OLD, STRAY], { by: 'operator' }],

  ['start: keep', 'no server takes writes', [OF_OLD], STARTS],
  ['start: use a', 'one writer', [OLD, OF_OLD], STARTS],
  ['start: use a', 'the standby follows the older of two', [OLD, NEW, OF_OLD], STARTS],
  ['start: use b', 'the standby follows the newer of two', [OLD, NEW, OF_NEW], STARTS],
  ['start: use b', 'a decision outweighs a standby of an older timeline', [OLD, decided(NEW), OF_OLD], STARTS],
  ['start: refuse split-brain', 'neither is followed', [OLD, NEW], STARTS],
  ['start: refuse split-brain', 'both are followed', [OLD, NEW, OF_OLD, OF_NEW], STARTS],
  ['start: refuse unreachable', 'the followed one is silent', [SILENT, NEW, OF_OLD], STARTS],
  ['start: refuse outdated', 'a standby has a newer decision', [OLD, decided(OF_OLD)], STARTS],
  ['start: refuse outdated', 'a standby contradicts the decision', [decided(OLD), NEW, OF_NEW], STARTS],
  ['start: use a, b is a stray', 'after a rest, the primary is followed', [OLD, NEW, OF_OLD], RESTED],
  ['start: refuse split-brain', 'after a rest, its answer alone proves nothing', [OLD, NEW], RESTED],
  ['start: refuse split-brain', 'after a rest, nor does its restart', [RESTARTED, NEW], RESTED],
  ['start: refuse split-brain', 'only a cascading standby follows', [OLD, WITH_CASCADE, OF_NEW], STARTS],
  ['start: refuse split-brain', 'a backup has connected as well', [OLD, withSenders(2, 1), OF_NEW], STARTS],
  ['start: use b', 'the older WAL senders are too few', [OLD, withSenders(2, 1), OF_NEW, OF_NEW], STARTS],
  ['start: use a', 'a standby outweighs a cascading one', [OLD, WITH_CASCADE, OF_OLD, OF_NEW], STARTS],

  ['decision: use b', 'another process has chosen the stray', [OLD, decided(STRAY)]],
  ['decision: use b, a is a stray', 'another process saw the old primary go on', [decided(NEW), decided(OLD, 2)]],
  ['decision: use b', "an operator's does not wait for a poll", [OLD, decided(NEW, 1_000)]],

  ['followed: use b', 'a standby was pointed at the stray', [OLD, STRAY, OF_NEW]],
  ['followed: use b', 'one of its standbys has a new WAL receiver', [OLD, withSenders(2), CASCADING, POINTED]],
  ['followed: use b', 'that counts beside an older WAL sender', [OLD, withSenders(2, 1), POINTED]],
  ['followed: use b', "the standby's unlisted source was pointed at it", [OLD, withSenders(1, 1), CASCADING]],
  ['followed: use b', 'against a decision for the primary', [decided(OLD), NEW, OF_NEW]],
  ['followed: use c', 'against a decision for a third', [OLD, decided(STRAY), { writes: 3 }, { follows: 3 }]],
  ['followed: refuse split-brain', 'two write the followed timeline', [OLD, NEW, NEW, OF_NEW]],
  ['followed: renumber c', 'the first of these two is a stray', [OLD, STRAY, NEW, OF_NEW]],

  ['restart: refuse polling', 'the standby has not answered since', [RESTARTED, NEW, { ...OF_OLD, observedAt: 0 }]],
  ['restart: use a, b is a stray', 'the standby still follows', [RESTARTED, NEW, OF_OLD]],

  ['failover: use b', 'the primary is silent', [SILENT, NEW]],
  ['failover: use b', 'the primary is back without a standby', [RESTARTED, NEW]],
  ['failover: use b', 'the primary is silent, and there is a cascading standby', [SILENT, WITH_CASCADE, OF_NEW]],
  ['failover: use c', 'the later of two promotions', [SILENT, NEW, { writes: 3 }]],
  ['failover: refuse split-brain', 'two promotions in no known order', [SILENT, NEW, NEW]],
  ['failover: renumber b', 'a second timeline 2', [{ ...SILENT, writes: 2 }, NEW]],

  ['incumbent: use a', 'beside a promoted server', [OLD, NEW]],
  ['incumbent: use a', 'it is polled before a decision counts', [OLD, decided(NEW)]],
  ['incumbent: use a', 'a standby has kept its WAL receiver, beside a backup', [OLD, withSenders(2), CASCADING]],
  ['incumbent: use a', 'the same with pg_monitor', [OLD, withSenders(2, 1), CASCADING]],
  ['incumbent: use a', 'the cascading standby has stopped', [OLD, withSenders(0, 0), { ...CASCADING, unanswered: 1 }]],
  [
    'incumbent: use a',
    'a stray with a cascading standby has inherited its decision',
    [decided(OLD), decided({ ...WITH_CASCADE, isStray: true }), decided(CASCADING)],
  ],
  ['incumbent: use a', 'beside the old primary', [NEW, OLD, OF_OLD]],
  ['incumbent: use a', 'the operator outweighs a standby', [decided(OLD, 1_000), NEW, OF_NEW]],
  ['incumbent: keep', 'it has missed two polls', [{ ...OLD, unanswered: 2 }, NEW]],
  ['incumbent: keep', 'a stray never takes over', [SILENT, STRAY]],
  ['incumbent: keep', 'nor does a stray with a cascading standby', [SILENT, { ...WITH_CASCADE, isStray: true }, OF_NEW]],
  ['incumbent: refuse outdated', 'a standby follows an unknown server', [OLD, OF_NEW]],
])('%s (%s)', ([expected, , servers, process]) => {
  const choice = choosePrimary(evidenceOf(servers, process))
  const object = 'claim' in choice ? choice.claim.node.id : 'refusal' in choice ? choice.refusal.kind : ''
  const strays = [...(choice.strays ?? []), ...(choice.passedOver ?? [])]
    .filter(({ node }) => node.id !== object)
    .map(({ node }) => `, ${node.id} is a stray`)
  expect(`${choice.rule}: ${choice.action} ${object}`.trim() + strays.join('')).toBe(expected)
})

test.for<[string, Server[]]>([
  ['which cannot be reached', [decided(OLD), { ...NEW, unanswered: 1 }, OF_NEW]],
  ['b (timeline 2). That server responds, but a newer stored decision names a', [decided(OLD), NEW, OF_NEW]],
  ['b (timeline 2). That server responds, but no standby is known to follow it', [OLD, NEW, { ...OF_OLD, record: 2 }]],
])('a refusal names the newer primary: %s', ([reason, servers]) => {
  const choice = choosePrimary(evidenceOf(servers, STARTS))
  expect('refusal' in choice && whyNoPrimary(choice.refusal)).toContain(`c knows of a newer primary, ${reason}`)
})
