/**
 * A region promotes a replica that was behind. With `protectFailover`, no write is lost between the regions. The same steps without
 * it do lose writes, which shows that these tests can fail.
 */
import { afterEach, describe, expect, test } from 'vitest'
import { killPrimary } from '../../../test/support/promotion.ts'
import { type Regions, startRegions } from '../index.ts'

const SCHEMA = 'create table notes (id text primary key, filler text); create publication notes for table notes'

let regions: Regions

afterEach(() => regions.close())

async function start(protectFailover: boolean, replicas = 1): Promise<void> {
  const names = ['eu', 'us']
  regions = await startRegions({ regions: names, replicas, schema: SCHEMA, publications: ['notes'], protectFailover })
  await subscribed()
}

/**
 * Waits until the subscriptions of both regions are connected. A test does that before it pauses a replica: with
 * `protectFailover`, a subscription connects only if its region's replicas have the whole log.
 */
async function subscribed(): Promise<void> {
  await regions.caughtUp()
}

async function write(region: string, id: string, bytes = 0): Promise<void> {
  const { primary } = regions.cluster(region)
  await regions.cluster(region).query(primary, `insert into notes values ($1, repeat('x', $2))`, [id, bytes])
}

async function ids(region: string): Promise<string[]> {
  const cluster = regions.cluster(region)
  const rows = await cluster.query<{ id: string }>(cluster.primary, 'select id from notes order by id')
  return rows.map(row => row.id)
}

async function isWaiting(event: string): Promise<boolean> {
  const waiting = 'select from pg_stat_activity where wait_event = $1'
  const eu = regions.cluster('eu')
  return (await eu.query(eu.primary, waiting, [event])).length > 0
}

/** Ends the primary of `eu`, and promotes the replica, which receives nothing more. */
async function failOver(): Promise<void> {
  const eu = regions.cluster('eu')
  await killPrimary(eu, { successor: 'replica-1' })
  await eu.promote('replica-1')
}

describe('a write that the promoted replica of its own region does not have', () => {
  test('did not reach other regions before, so they miss nothing after the promotion', async () => {
    await start(true)
    await write('eu', 'before')
    await regions.caughtUp()
    await regions.cluster('eu').pauseReceiver('replica-1')
    await write('eu', 'lost', 1_000_000)
    await expect.poll(() => isWaiting('WaitForStandbyConfirmation')).toBe(true)
    await failOver()
    await write('eu', 'after')
    await regions.caughtUp()
    expect(await ids('eu')).toEqual(['after', 'before'])
    expect(await ids('us')).toEqual(['after', 'before'])
  })

  test('control: without protection it reaches them, and they skip the next writes', async () => {
    await start(false)
    await regions.cluster('eu').pauseReceiver('replica-1')
    await write('eu', 'lost', 1_000_000)
    await expect.poll(() => ids('us')).toEqual(['lost'])
    await failOver()
    await write('eu', 'after')
    // The new primary's log grows until it is longer than the lost one. From then on, the other region receives writes again.
    const fillers = async () => (await ids('us')).filter(id => id.startsWith('filler'))
    for (let i = 0; (await fillers()).length === 0; i++) await write('eu', `filler ${i}`, 1_000_000)
    expect(await ids('eu')).toContain('after')
    expect(await ids('us')).toContain('lost')
    expect(await ids('us')).not.toContain('after')
  })
})

describe('a write of another region that the promoted replica does not have', () => {
  test('was not confirmed, so it arrives again', async () => {
    await start(true)
    await regions.cluster('eu').pauseReceiver('replica-1')
    await write('us', 'from afar')
    // The subscription has committed it, and waits for the replica.
    await expect.poll(() => isWaiting('SyncRep')).toBe(true)
    await failOver()
    await regions.caughtUp()
    expect(await ids('eu')).toEqual(['from afar'])
  })

  test('is not confirmed by a restart of the primary either', async () => {
    await start(true)
    await regions.cluster('eu').pauseReceiver('replica-1')
    await write('us', 'from afar')
    await expect.poll(() => isWaiting('SyncRep')).toBe(true)
    await regions.cluster('eu').restart('primary')
    expect(await ids('eu')).toEqual(['from afar'])
    await expect.poll(() => isWaiting('LibpqwalreceiverConnect')).toBe(true)
    await failOver()
    await regions.caughtUp()
    expect(await ids('eu')).toEqual(['from afar'])
  })

  test('control: without protection it was confirmed, and never arrives again', async () => {
    await start(false)
    await regions.cluster('eu').pauseReceiver('replica-1')
    await write('us', 'from afar')
    await expect.poll(() => ids('eu')).toEqual(['from afar'])
    await confirmed()
    await failOver()
    await write('us', 'next')
    await expect.poll(() => ids('eu')).toContain('next')
    expect(await ids('eu')).toEqual(['next'])
  })

  /** Waits until `eu` has confirmed everything that `us` has written. */
  async function confirmed(): Promise<void> {
    const us = regions.cluster('us')
    const [end] = await us.query<{ lsn: string }>('primary', 'select pg_current_wal_insert_lsn() as lsn')
    const sql = `select confirmed_flush_lsn >= $1::pg_lsn as confirmed from pg_replication_slots where slot_name = 'to_eu'`
    await expect.poll(() => us.query('primary', sql, [end!.lsn])).toEqual([{ confirmed: true }])
  }
})

test('after a failover, the old primary can rejoin and be promoted again', async () => {
  await start(true)
  await failOver()
  await regions.cluster('eu').rejoin('primary')
  await write('eu', 'second')
  await write('us', 'second, of us')
  await regions.caughtUp()
  await regions.cluster('eu').kill('replica-1')
  await regions.cluster('eu').promote('primary')
  await write('eu', 'third')
  await write('us', 'third, of us')
  await regions.caughtUp()
  const all = ['second', 'second, of us', 'third', 'third, of us']
  expect(await ids('eu')).toEqual(all)
  expect(await ids('us')).toEqual(all)
})

test('after a failover, the next replica is protected as well', async () => {
  await start(true, 2)
  const eu = regions.cluster('eu')
  await failOver()
  await subscribed()
  await eu.pauseReceiver('replica-2')
  await write('eu', 'lost', 1_000_000)
  await write('us', 'from afar')
  for (const event of ['WaitForStandbyConfirmation', 'SyncRep']) await expect.poll(() => isWaiting(event)).toBe(true)
  await eu.kill('replica-1')
  await eu.promote('replica-2')
  await write('eu', 'after')
  await regions.caughtUp()
  for (const region of regions.names) expect(await ids(region)).toEqual(['after', 'from afar'])
})
