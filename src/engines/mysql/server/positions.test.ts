import { describe, expect, test } from 'vitest'
import { timelineIn } from '../../../core/position/executed.ts'
import { Position } from '../../../core/position/position.ts'
import { seesTriggers } from './internal-queries.ts'
import { executedOf, positionInAnswer, refusalOf } from './positions.ts'

const [A, B] = ['3e11fa47-71ca-11e1-9e33-c80aa9429562', '4f22fb58-71ca-11e1-9e33-c80aa9429563']
const REPLICA = { isPrimary: false, group: {} }
const PRIMARY = { isPrimary: true, group: {} }
const mysql = (executed: string, owned = '') => ({ own: A, mode: 'ON', log_bin: '1', executed, owned })
const mariadb = (replicated: string, logged: string, relays = '1') => ({ own: '0-3', log_bin: '1', relays, replicated, logged })
const numbers = (vector: ReadonlyMap<string, bigint>) => Object.fromEntries(vector)

describe('MySQL', () => {
  test('a number behind a gap is not applied', () => {
    const { applied, highest } = executedOf(mysql(`${A}:3-4,\n${B}:1-5:7-9`), REPLICA)
    expect(numbers(applied)).toEqual({ [A]: 0n, [B]: 5n })
    expect(numbers(highest)).toEqual({ [A]: 4n, [B]: 9n })
  })

  test('each tag counts by itself, and no bit is lost', () => {
    const { applied, own } = executedOf(mysql(`${A}:1-9007199254740993:nightly:1:other_2:1-3`), PRIMARY)
    expect(numbers(applied)).toEqual({ [A]: 9007199254740993n, [`${A}:nightly`]: 1n, [`${A}:other_2`]: 3n })
    expect(own).toEqual([A, `${A}:nightly`, `${A}:other_2`])
  })

  test('a commit that is under way may be visible, and is not applied', () => {
    const { applied, highest } = executedOf(mysql(`${B}:1-5`, `${B}:7#12:6#11`), REPLICA)
    expect([applied.get(B), highest.get(B)]).toEqual([5n, 7n])
  })

  test('Group Replication serves only without blocks, and under the name of the group', () => {
    const group = (size: string) => ({
      isPrimary: true,
      group: { group_replication_group_name: B, group_replication_gtid_assignment_block_size: size },
    })
    expect(refusalOf(mysql(''), group('1000000'))).toContain('Set group_replication_gtid_assignment_block_size = 1')
    expect(refusalOf(mysql(''), group('1'))).toBeUndefined()
    expect(executedOf(mysql(`${B}:1-4`), group('1')).own).toEqual([B])
  })

  test('only a primary needs a binary log', () => {
    expect(refusalOf({ ...mysql(''), log_bin: '0' }, PRIMARY)).toContain('Set log_bin')
    expect(refusalOf({ ...mysql(''), log_bin: '0' }, REPLICA)).toBeUndefined()
  })

  test('triggers are hidden from a user who may write without the right TRIGGER', () => {
    const sees = (...lines: string[]) => seesTriggers(lines.map(line => ({ grants: `GRANT ${line} TO \`app\`@\`%\`` })))
    expect(sees('USAGE ON *.*', 'ALL PRIVILEGES ON `app`.*', 'SELECT ON `other`.*')).toBe(true)
    expect(sees('SELECT, TRIGGER ON *.*', 'INSERT ON `app`.*')).toBe(true)
    expect(sees('ALL PRIVILEGES ON `app`.*', 'UPDATE (`n`) ON `other`.`t`')).toBe(false)
  })
})

describe('MariaDB', () => {
  /** Server 2 has taken over from server 1. */
  const ofPrimary = { own: ['0-2'], highest: new Map(Object.entries({ '0-1': 100n, '0-2': 120n })) }

  test('what a replica has only logged is not applied', () => {
    const { applied, highest } = executedOf(mariadb('0-2-110,1-2-4', '0-1-100,0-2-111,1-2-4'), REPLICA)
    expect(numbers(applied)).toEqual({ '0-1': 100n, '0-2': 110n, '1-2': 4n })
    expect(highest.get('0-2')).toBe(111n)
  })

  test('a replica without a log has the older origins only if it is on the primary’s way', () => {
    const applied = (last: string) => numbers(executedOf(mariadb(last, '', '0'), { ...REPLICA, ofPrimary }).applied)
    expect(applied('0-2-110')).toEqual({ '0-1': 100n, '0-2': 110n })
    expect(applied('0-1-130')).toEqual({ '0-1': 130n })
  })

  test.each([
    ['its log is still empty', '0-2-110', '', 100n],
    ['its log began after the failover', '0-2-115', '0-2-115', 100n],
    ['it has logged the loading of the dump', '0-2-115', '0-3-7,0-2-115', 100n],
    ['it is ahead of the primary’s last poll', '0-2-130', '0-2-130', 100n],
    ['the dump is from before the failover', '0-1-90', '', 90n],
    ['its log shows that it has skipped some', '0-2-115', '0-1-90,0-2-115', 90n],
    ['it follows a server that the primary does not know', '0-4-130', '0-4-130', undefined],
    ['it has only another domain', '1-2-500', '1-2-500', undefined],
  ])('what a seeded replica has of the earlier primary if %s', (_, replicated, logged, expected) => {
    const logStart = new Map([['0-2', 111n]])
    expect(executedOf(mariadb(replicated, logged), { ...REPLICA, ofPrimary, logStart }).applied.get('0-1')).toBe(expected)
  })

  test.each([
    ['began before that term', { '0-2': 40n }],
    ['has lost its beginning', { '0-2': 0n }],
    ['shows only the loading of a dump so far', { '0-3': 1n }],
    ['cannot be read', undefined],
  ])('a replica lacks a term that its log does not name if the log %s', (_, start) => {
    const logStart = start && new Map<string, bigint>(Object.entries(start))
    const { applied } = executedOf(mariadb('0-2-115', '0-3-7,0-2-115'), { ...REPLICA, ofPrimary, logStart })
    expect(applied.has('0-1')).toBe(false)
  })

  test('a replica whose log passes over a whole origin does not have it', () => {
    const highest = new Map([...ofPrimary.highest, ['0-5', 50n]])
    const { applied } = executedOf(mariadb('0-2-115', '0-5-50,0-2-115'), { ...REPLICA, ofPrimary: { ...ofPrimary, highest } })
    expect(numbers(applied)).toEqual({ '0-5': 50n, '0-2': 115n })
  })

  test.each([
    ['an old host', '0-2-115', ['2', '3'], 500n],
    ['a listed server', '0-2-115', ['2', '3', '77'], undefined],
    ['a server that may be listed', '0-2-115', undefined, undefined],
    ['a server of which the replica has a part', '0-77-50,0-2-115', ['2', '3'], 50n],
  ])('what a replica has of an origin that the primary has not logged, if that is %s', (_, logged, servers, expected) => {
    const migrated = executedOf({ ...mariadb('0-77-500', '0-2-120'), own: '0-2' }, PRIMARY)
    const { applied } = executedOf(mariadb('0-2-115', logged), { ...REPLICA, ofPrimary: migrated, servers })
    expect(applied.get('0-77')).toBe(expected)
  })

  test('a promoted server keeps what it has replicated', () => {
    expect(numbers(executedOf(mariadb('0-1-100', '0-3-102', '0'), PRIMARY).applied)).toEqual({ '0-1': 100n, '0-3': 102n })
  })
})

test('only a single header gives the position of a commit', () => {
  const header = (gtids: string[], systemVariables = {}) => ({ stateChanges: { gtids, systemVariables } })
  expect(positionInAnswer(header([`${A}:22-23`]), 'life')).toEqual(Position.at(timelineIn(A, 'life'), 23n))
  expect(positionInAnswer(header([], { last_gtid: '0-1-7' }), 'life')).toEqual(Position.at(timelineIn('0-1', 'life'), 7n))
  for (const answer of [undefined, {}, header([]), [{ n: 1 }], [header([`${A}:1`]), [{ n: 1 }]]]) {
    expect(positionInAnswer(answer, 'life')).toBeUndefined()
  }
})
