/** The log of an application while its servers fail: exactly the lines that an operator needs, each once. */
import { setTimeout as sleep } from 'node:timers/promises'
import { afterEach, expect, test } from 'vitest'
import { systemClock } from '../../../src/core/time/clock.ts'
import type { Tidemark } from '../../../src/engines/postgres/index.ts'
import { parseLsn } from '../../../src/engines/postgres/server/wal/lsn.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { openWaiting, until } from '../../support/database.ts'
import { settled } from '../../support/failover.ts'

const SAVE = 'INSERT INTO notes (body) VALUES ($1)'

let cluster: Cluster
let db: Tidemark
let log: string[]
/** How far the clock of the process under test is ahead: what lasts for half a minute need not be waited for. */
let aheadMs: number

afterEach(async () => {
  await db?.close()
  await cluster?.close()
})

async function start(replicas: number): Promise<void> {
  cluster = await startCluster({ replicas })
  await cluster.query('primary', 'CREATE TABLE notes (body text)')
  await cluster.caughtUp()
  log = []
  aheadMs = 0
  db = await openWaiting(cluster, {
    name: 'shop',
    pollIntervalMs: 50,
    // A server on a busy machine is slow, but must not count as down.
    pollTimeoutMs: 10_000,
    clock: { ...systemClock, now: () => systemClock.now() + aheadMs },
    logger: { info: message => void log.push(`info: ${message}`), warn: message => void log.push(`warn: ${message}`) },
  })
}

/** Advances the clock of a process that is in use, until the log has this number of lines. */
const untilLines = (count: number) =>
  until(async () => {
    await db.wake()
    aheadMs += 100
    return log.length >= count
  }, `the log has ${count} lines`)

/** Lets a minute pass: whatever else there is to tell would be told. */
async function aMinute(): Promise<void> {
  for (let passedMs = 0; passedMs < 60_000; passedMs += 100) {
    aheadMs += 100
    await sleep(20)
  }
}

test('a standby is promoted by mistake', async () => {
  await start(2)
  await cluster.query('replica-1', 'SELECT pg_promote()')
  await untilLines(1)
  await settled(db.session().query(SAVE, ['one']), 'a write')
  await aMinute()
  expect(log).toEqual([
    'warn: shop: replica-1 is a stray: it was promoted (timeline 2) while the primary primary kept running (split brain), and receives no queries. ' +
      'Rebuild it as a standby. If it should be the primary, run: npx --no tidemark use-primary NAME URL…',
  ])
})

test('a failover loses writes', async () => {
  await start(1)
  await cluster.pauseReceiver('replica-1')
  const authors = Array.from({ length: 3 }, () => db.session())
  for (const author of authors) await settled(author.query(SAVE, ['lost']), 'a write')
  const written = BigInt(authors[2]!.lastWrite!.position!.split('@')[1]!)
  await until(() => parseLsn(db.status()[0]!.applied!) >= written, 'a poll has seen the writes')
  await cluster.kill('primary')
  await cluster.promote('replica-1')
  await until(() => log.length > 0, 'the promotion is told')
  for (const author of authors) {
    expect((await settled(author.query('SELECT body FROM notes'), 'a read')).rows).toEqual([])
    expect(author.lastOutcome!.possiblyLost).toBe(true)
  }
  await untilLines(4)
  await aMinute()
  expect(log).toEqual([
    'warn: shop: replica-1 is the primary now, after primary',
    expect.stringMatching(/^warn: shop: replica-1 .* the end of the log that this process saw, .* lost: from /),
    'warn: shop: 3 sessions may have lost writes in the failover to replica-1: their users no longer see these writes. ' +
      'Keep the disk of the old primary: it may still have them.',
    expect.stringMatching(
      /^warn: shop: primary could not be used for 30 s: other servers take its reads\. Repair it, or remove it\. Reason: .*ECONNREFUSED/,
    ),
  ])
})

test('the replay of a replica is paused, and goes on', async () => {
  await start(2)
  await cluster.pause('replica-1')
  await settled(db.session().query(SAVE, ['one']), 'a write')
  await untilLines(1)
  await aMinute()
  await cluster.resume('replica-1')
  await untilLines(2)
  await aMinute()
  expect(log).toEqual([
    'warn: shop: replica-1 has been more than 1 s behind for 30 s: users with newer writes read from other servers, and its remaining readers see stale data. ' +
      'Look for paused replay, a long query on it, or a broken connection to its primary.',
    'info: shop: replica-1 has caught up again',
  ])
})
