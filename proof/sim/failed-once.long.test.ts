/** Reduced schedules of seeds that have failed. They are stored, so they stay the same when worlds are drawn differently. */
import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import type { NumberedServer } from '../simulated/numbered-server.ts'
import { playSchedule } from './play-schedule.ts'
import { playRegions } from './regions/play-regions.ts'
import { ReusedNumbers } from './reused-numbers.ts'
import { SilentLosses } from './silent-losses.ts'
import type { SimWorld } from './sim-world.ts'

const STORED = readFileSync(new URL('./failed-once.jsonl', import.meta.url), 'utf8')
  .trim()
  .split('\n')
  .map(line => JSON.parse(line))

test.each([
  [32, 'the operator and a restarted process add the same server at once'],
  [2810, 'a stray is rebuilt and promoted again between two polls, and the primary restarts'],
  [6620, 'a stray is rebuilt and promoted again between two polls, and the primary dies'],
  [4240, 'an old primary is rebuilt and promoted again while a router cannot reach it'],
  [3845, 'a rebuilt server is promoted, and uses a number again before its replica is compared'],
  [6824, "a pinned read shares the query of another device's read"],
  [307190, 'in a split brain, a replica with GTIDs applies the commits of both primaries'],
  [312284, 'two servers take writes in timelines of the same number, and one standby has that number'],
  [312815, 'a new primary loses an inherited commit with its own, and uses its own number again unseen'],
  [400035, 'a crash takes a commit and its position, and the user reads on another device'],
  [406125, 'an idle process is closed while a server joins it'],
  [408940, 'a new primary loses an inherited commit before it has made one of its own'],
  [410905, "in a split brain, a replica lays the rival's commit over the reader's own write"],
  [414695, "the author's cache shows that a row is missing, from an answer that was lost"],
  [415136, 'a process is replaced while a server joins it, and that server is promoted'],
  [714593, 'a tombstone drops a lost write, and only a later promotion brings that write back'],
  [715368, "a standby follows a rival between two polls, loses it, and shows the rival's commit"],
  [806577, 'a commit in doubt reaches only a delayed standby, which diverges and is promoted later'],
  [806881, 'a new primary is rebuilt and promoted to an older timeline between two polls'],
  [819470, 'a commit in doubt is on an old primary and its replica, which is promoted later'],
  [821734, 'a read with commit wait follows the death of a new primary, and the next one brings a lost write back'],
  [824552, 'a promoted server restarts while another one begins a timeline of the same number'],
  [838954, 'a write that commit wait has held is lost, and comes back just before a read'],
  [846990, 'one reset ends two reads without a session at the same moment'],
  [849521, "an old primary comes back while the new one's timeline gets another number"],
  [863490, 'an old primary is rebuilt and promoted by mistake, and no standby is left to follow it'],
  [884044, 'a new primary is rebuilt and promoted to the same timeline between two polls'],
  [910930, "the token store hangs, and a read waits for the one of two promoted servers that lacks another device's write"],
  [910965, 'a monotonic read names a new primary that never commits, and its replica is promoted'],
  [933842, 'a commit in doubt ends while commit wait holds its error, after a parallel read has settled the doubt'],
  [940810, 'a token names a new primary without commits, which the router has known as a replica in the same life'],
  [972761, 'a server becomes the primary beside a stray, and restarts before its next poll'],
  [980057, 'broken connections to a restarted primary put the report of a loss off until the last final read'],
  [991110, 'one answer shows that an old primary is a replica, and ends a dispute; then it is promoted again'],
  [993342, 'a standby restarts with a lost write and without a timeline, and gets a monotonic read'],
  [1002455, 'a crash leaves a gap in the commits that a new primary has inherited'],
  [1010370, "a replica that was ahead at a failover lays the new primary's commit over a part of a transaction"],
  [1011195, 'a frozen server is promoted when the old primary is back'],
  [1011985, 'numbers are used again unseen, while a replica with the lost commits is cut off'],
  [1110695, "a new device's read waits for a primary, and gets the first of two that are promoted in turn"],
  [504337, 'the first of two promoted servers is back before the old primary counts as silent'],
  [517702, 'a crash loses asynchronous commits, and a value is cached under one of their positions'],
  [521108, 'the only standby is promoted and dies, and the old primary returns with a write that was told as lost'],
  [2005973, 'a commit in doubt is not on the first of two servers that are promoted in turn, but on the second'],
  [2152561, 'a server leaves and joins again while a new process takes over'],
  [3002357, 'two servers take writes in timelines of the same number, and nothing tells their order'],
  [4405267, 'a frozen server is being promoted when its time in the cluster ends'],
  [5152220, 'a reader without a session meets the rows of two primaries on one replica'],
  [6005569, 'a stale read and a fenced one end at the same moment, both without a session'],
  [6013045, 'a failover keeps a commit of one domain, and loses an earlier one of another domain'],
  [6022619, 'one of two primaries with one timeline number commits a write, and is rebuilt while the answer is held'],
  [6030708, 'processes decide for different primaries at the same time, and a standby follows each'],
  [6047263, 'a standby is removed while the primary is asked for its history, and would be asked next'],
  [7000253, 'a waking process shows its entry of commit wait while it is due to ask its authority again'],
  [6078905, 'a replica shows the rows of two primaries, and is rebuilt before its answer arrives'],
  [99000739, 'a burst fills the slots of `sticky()`, so pinned reads go to the next rung'],
  [1330197, "a quorum serves a client with another user's token while the primary is down"],
  [1330302, 'a stray is promoted after a process has chosen its primary, but before its start has ended'],
  [129000019, 'a precaution makes a read `latest` by table, and its replica lacks a write to another table'],
  [283, "a fork's token passes the floor for another user on to the next request, while there is no primary"],
  [1719, "a clock is set back during a failover, and an object's floor is a position of the old primary"],
])('seed %i: %s', async seed => {
  const { violations, operations } = await playSchedule(STORED.find(each => each.seed === seed))
  expect(violations).toEqual([])
  expect(operations).toBeGreaterThan(10)
})

test('seed 314956: a region fails over while a request waits for it, and the next request reports that loss', async () => {
  const { violations, records } = await playRegions(STORED.find(each => each.seed === 314956))
  expect(violations).toEqual([])
  expect(records.filter(each => each.type === 'op' && each.session === 't1' && each.reportsLoss)).toHaveLength(2)
})

test('seed 997192: a primary reports which writes have arrived, and dies before it returns its position', async () => {
  const { violations, operations } = await playRegions(STORED.find(each => each.seed === 997192))
  expect([violations, operations]).toEqual([[], 22])
})

test('seed 6021532: a primary crashes while another region writes its first row', async () => {
  const { violations, operations } = await playRegions(STORED.find(each => each.seed === 6021532))
  expect([violations, operations]).toEqual([[], 11])
})

test('seed 2100977: a new device cannot query a region, goes there, and comes back to write', async () => {
  const { violations, operations } = await playRegions(STORED.find(each => each.seed === 2100977))
  expect([violations, operations]).toEqual([[], 12])
})

test('seed 5201025: a failover loses what a user has only read, and the loss is reported once', async () => {
  const { violations, records } = await playRegions(STORED.find(each => each.seed === 5201025))
  expect(violations).toEqual([])
  expect(records.filter(each => each.type === 'op' && each.session === 't1' && each.reportsLoss)).toHaveLength(1)
})

test("seed 9102088: a new device's first request fails, and a failover loses a write before the device has its position", async () => {
  const { violations, operations } = await playRegions(STORED.find(each => each.seed === 9102088))
  expect([violations, operations]).toEqual([[], 11])
})

test('of a lost tail, only the inherited commits count as unreported', () => {
  const losses = new SilentLosses()
  const reused = new ReusedNumbers({ losses } as SimWorld)
  const commitOn = (name: string, number: bigint) => {
    const server = { name, own: [name], system: '1', lifeId: name } as unknown as NumberedServer
    const versions = [{ key: 'k', value: `${name} ${number}`, prev: null }]
    reused.watchServer(server)
    server.onNumber!({ origin: name, number }, versions)
    return { server, versions }
  }
  const [kept, inherited, own] = [commitOn('old', 1n), commitOn('old', 2n), commitOn('new', 1n)]
  reused.losesTail(own.server, [inherited.versions, own.versions])
  expect([kept, inherited, own].map(({ versions }) => losses.has('k', versions[0]!.value))).toEqual([false, true, false])
})
