/** Three real regions write to the same rows, and end with the same rows. */
import { randomInt } from 'node:crypto'
import { readFileSync } from 'node:fs'
import pg from 'pg'
import { type Regions, startRegions } from 'tidemark/testing'
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from 'vitest'

const NOW = 'extract(epoch from clock_timestamp()) * 1000'
const SQL = readFileSync(new URL('converge.sql', import.meta.url), 'utf8')
/** A table that PostgreSQL replicates as it is, for a control. */
const PLAIN = 'create table plain (id text primary key, caption text); create publication plain for table plain'
const NAMES = ['eu', 'us', 'ap']

let regions: Regions
/** Each test has a table of its own. */
let table = ''
let tables = 0

const query = (region: string, sql: string, values?: unknown[]) => regions.cluster(region).query('primary', sql, values)
const everywhere = (sql: string) => Promise.all(NAMES.map(region => query(region, sql)))
const photos = (region: string) => query(region, `select * from ${table} order by id`)

beforeAll(async () => {
  regions = await startRegions({
    regions: NAMES,
    replicas: 0,
    schema: region =>
      `${SQL}; ${PLAIN}; insert into converge.regions select name, name = '${region}' from unnest('{${NAMES}}'::text[]) as name`,
    publications: ['converge', 'plain'],
  })
})

afterAll(() => regions?.close())

afterEach(async () => {
  await regions.heal()
  await setClocks({ eu: NOW, us: NOW, ap: NOW })
})

beforeEach(async () => {
  tables++
  table = `photos_${tables}`
  await everywhere(`create table ${table} (id text primary key, caption text not null); select converge('${table}')`)
})

/** Inserts, updates and deletes the same few rows, in all regions at once. Meanwhile old tombstones are removed. */
async function writeEverywhere(rounds: number): Promise<void> {
  const writer = async (region: string) => {
    const client = new pg.Client(regions.cluster(region).url('primary'))
    await client.connect()
    for (let i = 0; i < rounds; i++) {
      const id = `photo ${randomInt(10)}`
      const statement = [
        `insert into ${table} values ($1, $2) on conflict (id) do update set caption = excluded.caption`,
        `update ${table} set caption = $2 where id = $1`,
        `delete from ${table} where id = $1 and caption <> $2`,
      ][randomInt(3)]!
      await client.query(statement, [id, `${i} of ${region}`])
    }
    await client.end()
  }
  let writing = true
  const tidier = async (region: string) => {
    while (writing) await query(region, 'select converge_tidy()')
  }
  const tidiers = NAMES.map(tidier)
  await Promise.all([...NAMES, ...NAMES].map(writer)).finally(() => {
    writing = false
  })
  await Promise.all(tidiers)
}

/** Sets the clocks of regions. Only the owner of the schema can replace the function that reads the clock. */
async function setClocks(milliseconds: Readonly<Record<string, string>>): Promise<void> {
  for (const [region, ms] of Object.entries(milliseconds)) {
    const clock = `select (${ms})::bigint << 16`
    await query(region, `create or replace function converge.wall_clock() returns bigint language sql as '${clock}'`)
  }
}

/** All regions have the same rows, with the same stamps. */
async function expectEqual(): Promise<void> {
  const [eu, ...others] = await everywhere(`select * from converge.${table} where not _deleted order by id`)
  expect(others).toEqual([eu, eu])
}

describe('writes to the same rows in all regions', () => {
  test('end with equal regions, across distances and a partition', async () => {
    await regions.distance('eu', 'us', 80)
    await regions.distance('eu', 'ap', 160)
    await writeEverywhere(100)
    await regions.partition('us', 'ap')
    await writeEverywhere(100)
    await regions.heal()
    await writeEverywhere(100)
    await regions.distance('eu', 'us', 0)
    await regions.distance('eu', 'ap', 0)
    await regions.caughtUp()
    await expectEqual()
  })

  test('end with equal regions, if clocks are wrong by seconds', async () => {
    await setClocks({ us: `${NOW} + 5000`, ap: `${NOW} - 5000` })
    await writeEverywhere(100)
    await regions.caughtUp()
    await expectEqual()
    // A region with a slow clock can still change what it sees.
    await query('us', `insert into ${table} values ('new', 'of us')`)
    await regions.caughtUp()
    await query('ap', `update ${table} set caption = 'of ap' where id = 'new'`)
    await regions.caughtUp()
    for (const region of NAMES) expect(await photos(region)).toContainEqual({ id: 'new', caption: 'of ap' })
  })
})

describe('the later of two writes wins everywhere', () => {
  async function writeOnBothSides(): Promise<void> {
    await regions.partition('eu', 'us')
    await query('eu', `insert into ${table} values ('one', 'first')`)
    await query('us', `insert into ${table} values ('one', 'second')`)
    await regions.heal()
    await regions.caughtUp()
  }

  test('in whichever order they arrive', async () => {
    await writeOnBothSides()
    for (const region of NAMES) expect(await photos(region)).toEqual([{ id: 'one', caption: 'second' }])
  })

  test('also if an update overtakes its insert, which a plain table skips', async () => {
    await regions.partition('eu', 'ap')
    await query('eu', `insert into ${table} values ('one', 'first'); insert into plain values ('one', 'first')`)
    await expect.poll(() => photos('us')).toHaveLength(1)
    await query('us', `update ${table} set caption = 'second'; update plain set caption = 'second'`)
    await expect.poll(() => photos('ap')).toHaveLength(1)
    await regions.heal()
    await regions.caughtUp()
    expect(await photos('ap')).toEqual([{ id: 'one', caption: 'second' }])
    expect(await query('ap', 'select * from plain')).toEqual([{ id: 'one', caption: 'first' }])
  })

  test('control: without stamps, the regions exchange their values and stay different', async () => {
    await everywhere(`update converge.tables set fold = regexp_replace(fold, 'WHERE .*', '') where name = '${table}'`)
    await writeOnBothSides()
    expect(await photos('eu')).toEqual([{ id: 'one', caption: 'second' }])
    expect(await photos('us')).toEqual([{ id: 'one', caption: 'first' }])
  })
})

describe('a deleted row stays deleted', () => {
  /** `us` learns of the delete before it learns of an older update. */
  async function deleteBeforeUpdateArrives(): Promise<void> {
    await query('eu', `insert into ${table} values ('one', 'first')`)
    await regions.caughtUp()
    await regions.partition('us', 'ap')
    await query('ap', `update ${table} set caption = 'second'`)
    await expect.poll(() => photos('eu')).toEqual([{ id: 'one', caption: 'second' }])
    await query('eu', `delete from ${table}`)
    await expect.poll(() => photos('us')).toEqual([])
    await regions.heal()
    await regions.caughtUp()
  }

  test('when an older update arrives later', async () => {
    await deleteBeforeUpdateArrives()
    for (const region of NAMES) expect(await photos(region)).toEqual([])
    await expectEqual()
  })

  test('control: without tombstones, the older update brings it back in one region', async () => {
    await everywhere(`
      create function forget_${table}() returns trigger language plpgsql as
        'begin delete from converge.${table} where _deleted; return null; end';
      create trigger forget after insert or update on converge.${table} for each row when (new._deleted)
        execute function forget_${table}();
      alter table converge.${table} enable always trigger forget`)
    await deleteBeforeUpdateArrives()
    expect(await photos('us')).toEqual([{ id: 'one', caption: 'second' }])
    expect(await photos('eu')).toEqual([])
  })

  /** In `us`, one worker applies the delete while another is in the middle of an older update. */
  async function deleteWhileUpdateIsApplied(): Promise<void> {
    await query('eu', `insert into ${table} values ('one', 'first')`)
    await regions.caughtUp()
    const holder = new pg.Client(regions.cluster('us').url('primary'))
    await holder.connect()
    try {
      await holder.query(`select pg_advisory_lock(1);
        create function hold_${table}() returns trigger language plpgsql as
          'begin perform pg_advisory_xact_lock(1); return new; end';
        create trigger hold before insert on converge.${table} for each row when (not new._deleted)
          execute function hold_${table}();
        alter table converge.${table} enable replica trigger hold`)
      await query('ap', `update ${table} set caption = 'second'`)
      await expect.poll(() => query('us', `select from pg_stat_activity where wait_event = 'advisory'`)).toHaveLength(1)
      await expect.poll(() => photos('eu')).toEqual([{ id: 'one', caption: 'second' }])
      await query('eu', `delete from ${table}`)
      await expect.poll(() => photos('us')).toEqual([])
    } finally {
      await holder.end()
    }
    await regions.caughtUp()
  }

  test('when an older update is applied at the same time', async () => {
    await deleteWhileUpdateIsApplied()
    expect(await photos('us')).toEqual([])
  })

  test('control: with tombstones in a table of their own, that update brings it back', async () => {
    const unlessBuried = 'new WHERE NOT EXISTS (SELECT FROM public.graves g WHERE g.id = new.id AND g.stamp > new._stamp)'
    const moveTombstones = `create table graves (id text, stamp bigint);
      create function to_grave() returns trigger language plpgsql as 'begin
        insert into public.graves values (new.id, new._stamp); delete from converge.${table} where _deleted; return null; end';
      create trigger to_grave after update on converge.${table} for each row when (new._deleted) execute function to_grave();
      alter table converge.${table} enable replica trigger to_grave;
      update converge.tables set fold = replace(fold, 'ON CONFLICT', '${unlessBuried} ON CONFLICT') where name = '${table}'`
    await query('us', moveTombstones)
    // One after the other, this looks sound.
    await deleteBeforeUpdateArrives()
    expect(await photos('us')).toEqual([])
    await deleteWhileUpdateIsApplied()
    expect(await photos('us')).toEqual([{ id: 'one', caption: 'second' }])
  })

  test('while an older update can still arrive, however often old tombstones are removed', async () => {
    await query('eu', `insert into ${table} values ('one', 'first')`)
    await everywhere('select converge_tidy()')
    await regions.caughtUp()
    for (const region of ['eu', 'ap']) await query(region, 'select converge_tidy()')
    await regions.caughtUp()
    await regions.partition('eu', 'ap')
    await query('eu', `delete from ${table}`)
    // The highest stamp always stays in the journal. So the delete must not have it.
    await query('eu', `insert into ${table} values ('two', 'later')`)
    const two = [{ id: 'two', caption: 'later' }]
    await expect.poll(() => photos('us')).toEqual(two)
    for (let run = 0; run < 5; run++) {
      for (const region of ['us', 'eu', 'ap']) await query(region, 'select converge_tidy()')
      for (const region of ['eu', 'ap']) await expect.poll(() => roundsOf(region, 'us')).toEqual(await roundsOf(region, region))
    }
    await setClocks({ ap: `${NOW} - 5000` })
    await query('ap', `update ${table} set caption = 'second'`)
    await regions.heal()
    await regions.caughtUp()
    for (const region of NAMES) expect(await photos(region)).toEqual(two)
  })

  /** The last round that `region` has begun, as another region knows it. */
  const roundsOf = (region: string, knownIn: string) =>
    query(knownIn, 'select max(round) from converge.rounds where region = $1', [region])

  test('until it is inserted again, even by a region with a slow clock', async () => {
    await deleteBeforeUpdateArrives()
    await setClocks({ ap: `${NOW} - 5000` })
    await query('ap', `insert into ${table} values ('one', 'third')`)
    await regions.caughtUp()
    for (const region of NAMES) expect(await photos(region)).toEqual([{ id: 'one', caption: 'third' }])
  })
})

describe('a user who travels to a region that does not have their last write yet', () => {
  async function writeTwice(carriesStamp: boolean): Promise<void> {
    await regions.caughtUp()
    await regions.partition('eu', 'us')
    // Both clocks stand still, and are ahead of all earlier stamps. The second region's clock is slow.
    const start = Date.now() + 60_000 * tables
    await setClocks({ eu: `${start + 400}`, us: `${start}` })
    await query('eu', `insert into ${table} values ('one', 'first')`)
    const [row] = await query('eu', 'select converge_stamp() as stamp')
    const seen = carriesStamp ? row!.stamp : ''
    await query('us', `set converge.seen = '${seen}'; insert into ${table} values ('one', 'second')`)
    await regions.heal()
    await regions.caughtUp()
  }

  test('wins with the next write, if that carries the stamp', async () => {
    await writeTwice(true)
    for (const region of NAMES) expect(await photos(region)).toEqual([{ id: 'one', caption: 'second' }])
  })

  test('control: loses it without the stamp, if the clock there is slow', async () => {
    await writeTwice(false)
    for (const region of NAMES) expect(await photos(region)).toEqual([{ id: 'one', caption: 'first' }])
  })
})

test('tombstones and the journal are removed after all regions have them, and not before', async () => {
  await query('eu', `insert into ${table} values ('one', 'first'), ('two', 'first')`)
  await query('eu', `delete from ${table} where id = 'one'`)
  await regions.caughtUp()
  await query('us', `insert into ${table} values ('three', 'the latest stamp of all')`)
  await regions.caughtUp()
  const sizes = () =>
    everywhere(`select (select count(*)::int from converge.${table}) as rows,
      (select count(*)::int from converge.journal where tab = '${table}') as journal`)

  await regions.partition('eu', 'ap')
  for (let run = 0; run < 6; run++) await everywhere('select converge_tidy()')
  expect(await sizes()).toEqual(Array(3).fill([{ rows: 3, journal: 4 }]))
  await regions.heal()
  for (let run = 0; run < 6; run++) {
    await regions.caughtUp()
    await everywhere('select converge_tidy()')
  }
  expect(await sizes()).toEqual(Array(3).fill([{ rows: 2, journal: 1 }]))
})

// These tests come last: they leave stamps far in the future.
describe('stamps in the future', () => {
  test('control: a region that refuses them on arrival stops its replication', async () => {
    const errors = async () =>
      (await query('us', `select apply_error_count::int as n from pg_stat_subscription_stats where subname = 'from_eu'`))[0]!.n
    const before = Number(await errors())
    await query('us', `alter table converge.${table} add constraint timely check (_stamp < converge.wall_clock() + (500 << 16))`)
    await setClocks({ eu: `${NOW} + 3600000` })
    await query('eu', `insert into ${table} values ('one', 'early')`)
    await query('eu', `insert into plain values ('innocent')`)
    await expect.poll(errors).toBeGreaterThan(before + 1)
    const innocent = () => query('us', `select from plain where id = 'innocent'`)
    expect(await innocent()).toHaveLength(0)
    await query('us', `alter table converge.${table} drop constraint timely`)
    await regions.caughtUp()
    expect(await innocent()).toHaveLength(1)
  })

  test('control: a user who may choose the stamp wins against a later write', async () => {
    const cheat = `set converge.seen = '${2n ** 62n}'; insert into ${table} values ('one', 'first')`
    await expect(query('eu', cheat)).rejects.toThrow('more than 500 ms ahead')
    const [row] = await query('eu', `select pg_get_functiondef('converge.next_stamp'::regproc) as sql`)
    await query('eu', String(row!.sql).replace('IF seen >', 'IF false AND seen >'))
    await regions.partition('eu', 'us')
    await query('eu', cheat)
    await query('us', `insert into ${table} values ('one', 'second')`)
    await regions.heal()
    await regions.caughtUp()
    expect(await photos('us')).toEqual([{ id: 'one', caption: 'first' }])
  })
})
