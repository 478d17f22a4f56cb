/** `tidemark status` with the servers of several regions, and with replication between them that is stalled. */
import pg from 'pg'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import type { StatusReport } from '../../src/cli/status/observer.ts'
import { queryRegion } from '../../src/engines/postgres/admin/region-facts.ts'
import { regionProblems } from '../../src/engines/postgres/admin/region-problems.ts'
import { CREATE_REGION_TABLE } from '../../src/engines/postgres/regions/region-table.ts'
import { type Regions, startRegions } from '../../src/testing/index.ts'
import { CompiledCli } from './compiled-cli.ts'

const SCHEMA = `CREATE TABLE photos (id int PRIMARY KEY); CREATE PUBLICATION photos FOR TABLE photos; ${CREATE_REGION_TABLE}
  CREATE ROLE app LOGIN PASSWORD 'sesame'; GRANT SELECT, INSERT, DELETE ON tidemark_regions TO app`

let cli: CompiledCli
let regions: Regions<'eu' | 'us'>

beforeAll(async () => {
  const publications = ['photos', 'tidemark_regions']
  ;[cli, regions] = await Promise.all([
    CompiledCli.compile(),
    // A subscription that fails rests for this long. The kit's own setting is much shorter than PostgreSQL's default.
    startRegions({ regions: ['eu', 'us'], schema: SCHEMA, publications, settings: { wal_retrieve_retry_interval: '5s' } }),
  ])
})
afterAll(async () => {
  cli?.remove()
  await regions?.close()
})

/** The primary first. An ordinary user without any rights can see there how the regions replicate. */
function urls(region: 'eu' | 'us'): string[] {
  const [primary, ...replicas] = regions.cluster(region).urls
  const url = new URL(primary!)
  url.username = 'app'
  url.password = 'sesame'
  return [url.href, ...replicas]
}

const hostOf = (region: 'eu' | 'us', node: string) => new URL(regions.cluster(region).url(node)).host
const sql = (region: 'eu' | 'us', text: string) => regions.cluster(region).query(regions.cluster(region).primary, text)

async function report(...given: string[]): Promise<StatusReport> {
  return JSON.parse((await cli.run(['status', '--json', ...given])).stdout) as StatusReport
}

/** The findings about the replication between regions. */
async function found(...given: string[]): Promise<string[]> {
  const about = /subscription|region|slot/
  return (await report(...given)).findings.filter(each => about.test(each.found)).map(({ node, found }) => `${node}: ${found}`)
}

test('each region has its own primary and replicas', async () => {
  const all = [...urls('eu'), ...urls('us')]
  const { code, stdout } = await cli.run(['status', ...all])
  expect(stdout).toMatch(/^region +server +role/)
  expect(stdout).toMatch(new RegExp(`^1 +${hostOf('eu', 'primary')} +primary +used `, 'm'))
  expect(stdout).toMatch(new RegExp(`^2 +${hostOf('us', 'primary')} +primary +used `, 'm'))
  expect(stdout).not.toMatch(/^✗/m)
  expect(code).toBe(0)
  expect((await report(...all)).nodes.map(({ region, role }) => [region, role])).toEqual([
    ['1', 'primary'],
    ['1', 'replica'],
    ['2', 'primary'],
    ['2', 'replica'],
  ])
  expect(await found(...all)).toEqual([])
  const refused = await cli.run(['status', '--authority', all[0]!, ...all])
  expect(refused).toMatchObject({ code: 2, stderr: expect.stringContaining('give the URLs of one region') })
})

test('a region without its primary is named, and a server that does not answer belongs to none', async () => {
  const { code, stdout } = await cli.run(['status', ...urls('eu'), urls('us')[1]!, 'postgres://127.0.0.1:1/nowhere'])
  expect(stdout).toMatch(/^✗ region 2: there is no usable primary/m)
  expect(stdout).toMatch(/^\? +127\.0\.0\.1:1 +\? +not used/m)
  expect(stdout).not.toMatch(/^✗ (cluster|region 1)/m)
  expect(code).toBe(1)
})

test('writes that do not arrive are reported, although every server and subscription seems healthy', async () => {
  const [{ system }] = (await sql('us', 'SELECT system_identifier::text AS system FROM pg_control_system()')) as [
    { system: string },
  ]
  const mark = (position: string) => sql('us', `INSERT INTO tidemark_regions VALUES ('${system}/1', '${position}')`)
  await mark('0/0')
  await mark('0/1')
  const all = [...urls('eu'), ...urls('us')]
  expect(await found(...all)).toEqual([])
  // The subscription's worker waits for this lock.
  const locking = new pg.Client({ connectionString: regions.cluster('eu').url('primary') })
  onTestFinished(() => locking.end())
  await locking.connect()
  await locking.query('BEGIN')
  await locking.query('LOCK TABLE tidemark_regions IN SHARE ROW EXCLUSIVE MODE')
  await mark('0/2')
  const eu = hostOf('eu', 'primary')
  expect(await found(...all)).toEqual([
    `${eu}: the latest writes from the region of ${hostOf('us', 'primary')} have not arrived after several seconds`,
  ])
  await locking.query('ROLLBACK')
  await expect.poll(() => found(...all)).toEqual([])
})

test('tables that users may edit in three regions need a rule which version wins', async () => {
  const client = new pg.Client({ connectionString: regions.cluster('eu').url('primary') })
  onTestFinished(() => client.end())
  await client.connect()
  const facts = (await queryRegion(client, 180_000, false))!
  expect(facts.withoutRule).toBe('photos')
  const found = (others: number) => regionProblems(facts, others, [], 'app').map(problem => problem.found)
  expect(found(1)).toEqual([])
  expect(found(2)).toContain('there is no conflict resolution rule for photos')
  await client.query('CREATE FUNCTION newest() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RETURN NEW; END $$')
  await client.query('CREATE TRIGGER newest BEFORE UPDATE ON photos FOR EACH ROW EXECUTE FUNCTION newest()')
  await client.query('ALTER TABLE photos ENABLE ALWAYS TRIGGER newest')
  expect((await queryRegion(client, 180_000, false))!.withoutRule).toBeNull()
  await client.query('DROP TRIGGER newest ON photos')
})

test('a missing privilege on the table of positions is reported', async () => {
  await sql('eu', 'REVOKE INSERT ON tidemark_regions FROM app')
  expect(await found(...urls('eu'))).toEqual([
    `${hostOf('eu', 'primary')}: role "app" lacks the privilege INSERT on the table tidemark_regions`,
  ])
  await sql('eu', 'GRANT INSERT ON tidemark_regions TO app')
})

test('a disabled subscription is reported, also with the servers of one region', async () => {
  const eu = hostOf('eu', 'primary')
  await sql('eu', 'ALTER SUBSCRIPTION from_us DISABLE')
  expect(await found(...urls('eu'))).toEqual([`${eu}: the subscription from_us is disabled`])
  expect((await cli.run(['status', ...urls('eu')])).stdout).toMatch(/\nReads may miss writes: see above\.\n$/)
  await sql('eu', 'ALTER SUBSCRIPTION from_us ENABLE')
  await expect.poll(() => found(...urls('eu'))).toEqual([])
})

test('a duplicate key that stops a subscription is reported, with the number of errors', async () => {
  const eu = hostOf('eu', 'primary')
  await regions.partition('eu', 'us')
  await sql('eu', 'INSERT INTO photos VALUES (1)')
  await sql('us', 'INSERT INTO photos VALUES (1)')
  await regions.heal()
  const stopped = [expect.stringMatching(`${eu}: the subscription from_us is stalled, after \\d+ errors`)]
  await expect.poll(() => found(...urls('eu'))).toEqual(stopped)
  await sql('eu', 'DELETE FROM photos')
  await sql('us', 'DELETE FROM photos')
  await expect.poll(() => found(...urls('eu'), ...urls('us'))).toEqual([])
})

test('a standby that stops the replication to other regions is reported', async () => {
  await regions.cluster('us').stop('replica-1')
  const us = hostOf('us', 'primary')
  expect(await found(urls('us')[0]!)).toEqual([
    `${us}: synchronized_standby_slots lists the slot replica_1, but no standby uses it`,
  ])
  await regions.cluster('us').start('replica-1')
  await expect.poll(() => found(urls('us')[0]!)).toEqual([])
})

test('a missing subscription is reported, and one that lacks tidemark_regions', async () => {
  const eu = hostOf('eu', 'primary')
  await sql('eu', 'ALTER SUBSCRIPTION from_us DROP PUBLICATION tidemark_regions WITH (refresh = true)')
  expect((await found(...urls('eu'), ...urls('us'))).sort()).toEqual([
    `${eu}: the subscription from_us replicates another region's rows, but not the table tidemark_regions`,
    `${eu}: the table tidemark_regions is replicated from 0 of 1 other regions`,
  ])
  await sql('eu', 'ALTER SUBSCRIPTION from_us DISABLE')
  await sql('eu', 'ALTER SUBSCRIPTION from_us SET (slot_name = NONE)')
  await sql('eu', 'DROP SUBSCRIPTION from_us')
  expect(await found(...urls('eu'))).toEqual([`${eu}: the table tidemark_regions is replicated from 0 of 1 other regions`])
})
