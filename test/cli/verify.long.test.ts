/** `tidemark verify`, compiled: on its own cluster, and on an existing cluster, which it must not change. */
import { once } from 'node:events'
import { text } from 'node:stream/consumers'
import { isDeepStrictEqual } from 'node:util'
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, onTestFinished, test } from 'vitest'
import { describeReport, verdictOf } from '../../src/cli/verify/describe-report.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { postgres } from '../../src/verify/engines/postgres.ts'
import { LagInjector } from '../../src/verify/targets/lag-injector.ts'
import type { VerifyReport } from '../../src/verify/verify.ts'
import { until } from '../support/database.ts'
import { PATIENCE_MS } from '../support/patience.ts'
import { CompiledCli, type Finished } from './compiled-cli.ts'

/** Starting a cluster and running for some seconds, on a machine that has other things to do. */
const LONG = { timeout: 8 * PATIENCE_MS }
/** Much longer than any step here takes. It is no requirement on speed. */
const HANGS_MS = 4 * PATIENCE_MS

/** The default load saturates a small machine. Only the embedded runs keep it. */
const LIGHT = ['--sessions', '2', '--rate', '30']

const PATHS = [
  'replica replica-1',
  'replica replica-2',
  'rung replica',
  'rung wait',
  'rung primary',
  'rung sticky',
  'rung quorum',
  'rung sessionCache',
  'rung stale',
  'rung notReady',
  'preset leader-reads',
  'preset token-fence',
  'preset quorum',
  'preset write-through-cache',
  'preset fence-on-write',
  'preset fastest',
  'pool facade',
  'transaction read-only',
  'monotonic reads',
  'second device, token store',
  'second device, primary first',
  'after reconnect',
  'http, cookie',
  'http, header',
  'latest, no token',
  'latest, waiting',
  'commit wait',
  'balanced address',
  'two proxies',
  'two proxies, commit wait',
  'after promotion',
  'latest, after promotion',
  'commit wait, after promotion',
  'two proxies, after promotion',
]

let cli: CompiledCli
beforeAll(async () => {
  cli = await CompiledCli.compile()
})
afterAll(() => cli?.remove())

const json = ({ stdout }: Finished) => JSON.parse(stdout) as VerifyReport

describe('on a cluster of its own', () => {
  test('has a line for each path; none missed a write, where reads without a fence did', LONG, async () => {
    const finished = await cli.run(['verify', '--embedded', '--duration', '16', '--json'])
    expect([finished.code, finished.stderr]).toEqual([0, ''])
    const report = json(finished)
    const [titles, ...lines] = describeReport({ ...report, changed: [] }, (_, words) => words)
    expect(titles).toMatch(/^path +reads +at risk +violations +fallbacks +refused +added p50 +added p99 +staleness$/)
    for (const [index, path] of PATHS.entries()) {
      expect(lines[index]).toMatch(
        new RegExp(`^${path} {2,}[1-9]\\d* +\\d+ +0 +\\d+ +\\d+ +(\\S+ m?s|-) +(\\S+ m?s|-) +(\\S+ m?s|-)$`),
      )
    }
    // Which of the two misses how much, is the lag's affair; that together they do, is the verdict's.
    expect(lines[PATHS.length]).toMatch(/^control replica-1 \(without Tidemark\) +[1-9]\d* +\d+ /)
    expect(lines[PATHS.length + 1]).toMatch(/^control replica-2 \(without Tidemark\) +[1-9]\d* +\d+ /)
    expect(lines[PATHS.length + 2]).toMatch(/^control latest \(without Tidemark\) +[1-9]\d* +[1-9]\d* /)
    expect(verdictOf(report).text).toMatch(
      /^The guarantee holds: none of \d+ reads through Tidemark on 34 paths missed a write; without Tidemark, [1-9]\d* of \d+ did\.$/,
    )
    expect(report).toMatchObject({ conclusive: true, inconclusive: [], violations: 0, lag: 'injected', skipped: [] })
    expect(report.control.violations).toBeGreaterThan(0)
    expect(report.control.reads).toBeGreaterThanOrEqual(report.control.violations)
    expect(report.paths.map(({ path }) => path)).toEqual(PATHS)
    for (const { path, reads, violations, fallbacks, addedP50Ms, addedP99Ms } of report.paths) {
      expect([path, reads > 0, violations, fallbacks >= 0]).toEqual([path, true, 0, true])
      for (const added of [addedP50Ms, addedP99Ms]) expect(added === null || Number.isFinite(added), path).toBe(true)
    }
    const readsOf = (path: string) => report.paths.find(each => each.path === path)!
    expect(readsOf('rung primary').fallbacks).toBe(readsOf('rung primary').reads)
    expect(readsOf('replica replica-1').fallbacks).toBe(0)
    expect(readsOf('latest, waiting').fallbacks).toBeLessThan(readsOf('latest, waiting').reads)
    // There was something to prevent. On which paths depends on when their users had their turns.
    expect(report.paths.some(({ atRisk }) => atRisk > 0)).toBe(true)
    // Only the opt-in to less may claim less, apart from a read that reports a lost write. It does so only if both replicas
    // lag during one of its turns. A stale read that it did not mark would count as a violation.
    const claimingLess = report.paths.filter(({ path, degraded, told }) => path !== 'rung stale' && degraded > told)
    expect(claimingLess).toEqual([])
  })

  test('--regions: travellers miss nothing, and readers who stay at home are served there', LONG, async () => {
    const finished = await cli.run(['verify', '--embedded', '--regions', '--duration', '8', '--json'])
    expect([finished.code, finished.stderr]).toEqual([0, ''])
    const { paths, control, regions, violations } = json(finished)
    expect(violations).toBe(0)
    expect(control.violations).toBeGreaterThan(0)
    expect(paths.map(({ path, reads }) => [path, reads > 0])).toEqual(
      ['single statements', 'db.pool', 'transactions', 'replicas only', 'primaries only', 'new device, no token']
        .concat('monotonic reads', 'followers')
        .map(path => [path, true]),
    )
    expect(regions).toMatchObject({ names: ['eu', 'us', 'ap'], equalAfterMs: expect.any(Number) })
    expect(regions!.followers.local).toBeGreaterThanOrEqual(0.99 * regions!.followers.reads)
  })
})

describe('on a cluster that was there before', () => {
  /** One replica with default settings, and one with its own `recovery_min_apply_delay`. */
  const AS_BEFORE = [
    { delay: '0', replay: 'not paused', altered: null },
    { delay: '7', replay: 'not paused', altered: '7ms' },
  ]

  let cluster: Cluster
  // A test that fails may leave a run or a setting behind, so each has its own cluster.
  beforeEach(async () => {
    // A replica that catches up after a pause would cancel this test's own queries to it.
    cluster = await startCluster({ replicas: 2, settings: { max_standby_streaming_delay: '-1' } })
    onTestFinished(() => cluster.close())
    await delayOwn()
    expect(await states()).toEqual(AS_BEFORE)
  })

  async function delayOwn(): Promise<void> {
    await cluster.query('replica-2', `alter system set recovery_min_apply_delay = '7ms'`)
    await cluster.query('replica-2', 'select pg_reload_conf()')
    await until(async () => (await state('replica-2')).delay === '7', 'the delay is in force', HANGS_MS)
  }

  const urls = () => ['--primary', cluster.url('primary'), ...cluster.replicas.flatMap(node => ['--replica', cluster.url(node)])]
  const nameOf = (node: string) => new URL(cluster.url(node)).host
  const schemas = async () =>
    (
      await cluster.query<{ name: string }>('primary', `select nspname as name from pg_namespace where nspname like 'tidemark%'`)
    ).map(({ name }) => name)

  /** What a run may change of a replica, as the server and its files say. */
  async function state(node: string) {
    const sql = `select setting as delay, pg_get_wal_replay_pause_state() as replay,
      (select string_agg(setting, ' ') from pg_file_settings where sourcefile like '%auto.conf') as altered
      from pg_settings where name = 'recovery_min_apply_delay'`
    return (await cluster.query<{ delay: string; replay: string; altered: string | null }>(node, sql))[0]!
  }
  const states = () => Promise.all(cluster.replicas.map(state))

  afterEach(async () => {
    expect(await schemas()).toEqual([])
    // A server needs a moment to reload its configuration.
    await until(async () => isDeepStrictEqual(await states(), AS_BEFORE), 'everything is as before', HANGS_MS)
  })

  test('uses the present lag, changes nothing, and names the paths that it skips', LONG, async () => {
    await cluster.lag('replica-1', 1_000)
    const bareWithPrimaryLast = [...cluster.replicas, 'primary'].map(node => cluster.url(node))
    const running = cli.run(['verify', ...bareWithPrimaryLast, ...LIGHT, '--duration', '4', '--json'])
    await until(async () => (await schemas()).length > 0, 'the run is under way', HANGS_MS)
    const delays = new Set<string>()
    const ended = running.then(() => true)
    await until(
      async () => {
        delays.add((await state('replica-1')).delay)
        return Promise.race([ended, false])
      },
      'the run has ended',
      HANGS_MS,
    )
    const finished = await running
    await cluster.lag('replica-1', 0)
    expect([finished.code, finished.stderr]).toEqual([0, ''])
    expect(delays).toEqual(new Set(['1000']))
    const report = json(finished)
    expect(report).toMatchObject({ conclusive: true, violations: 0, lag: 'found' })
    expect(report.skipped.map(({ path }) => path)).toEqual(['balanced address', 'after promotion'])
    expect(report.paths.map(({ path }) => path)).toContain(`replica ${nameOf('replica-1')}`)
    expect(report.paths.map(({ path }) => path)).not.toContain('after promotion')
    expect(finished.stdout).not.toContain(new URL(cluster.url('primary')).password)
  })

  test('with --inject makes replicas lag, and puts back what was there', LONG, async () => {
    const running = cli.run([
      'verify',
      ...urls(),
      ...LIGHT,
      '--inject',
      '--balanced',
      cluster.url('replica-1'),
      '--duration',
      '12',
      '--json',
    ])
    await until(async () => (await state('replica-2')).delay === '500', 'a delay of its own', HANGS_MS)
    await until(async () => (await states()).some(({ replay }) => replay === 'paused'), 'a pause', HANGS_MS)
    const finished = await running
    expect([finished.code, finished.stderr]).toEqual([0, ''])
    const report = json(finished)
    expect(report).toMatchObject({ conclusive: true, violations: 0, lag: 'injected' })
    expect(report).toHaveProperty(
      'changed',
      cluster.replicas.map(node => expect.stringContaining(nameOf(node))),
    )
    expect(report.paths.map(({ path }) => path)).toContain('balanced address')
    for (const { violations } of report.control.replicas) expect(violations).toBeGreaterThan(0)
  })

  test('restores every setting at its end, and does not touch a replica that was already paused', async () => {
    const nodes = cluster.nodes.map(name => ({ name, url: cluster.url(name) }))
    const injector = await LagInjector.open(nodes, postgres)
    for (const node of cluster.replicas) {
      await injector.delay(node, 400)
      await injector.pause(node)
    }
    const changed = { delay: '400', replay: 'paused', altered: '400ms' }
    expect(await states()).toEqual([changed, changed])
    await injector.close()
    await until(async () => isDeepStrictEqual(await states(), AS_BEFORE), 'everything is as before', HANGS_MS)
    await cluster.pause('replica-1')
    const careful = await LagInjector.open(nodes, postgres)
    await careful.delay('replica-1', 400)
    await careful.resume('replica-1')
    await careful.close()
    expect((await states())[0]).toEqual({ ...AS_BEFORE[0], replay: 'paused' })
    await cluster.resume('replica-1')
  })

  test('Ctrl-C drops the schema and puts everything back', LONG, async () => {
    const child = cli.start(['verify', ...urls(), ...LIGHT, '--inject', '--duration', '600'])
    const stderr = text(child.stderr!)
    await until(async () => (await schemas()).length === 1, 'the schema is there', HANGS_MS)
    expect(await schemas()).toEqual([expect.stringMatching(/^tidemark_verify_[0-9a-f]{16}$/)])
    await until(async () => (await states()).some(({ replay }) => replay === 'paused'), 'a pause', HANGS_MS)
    child.kill('SIGINT')
    expect(await once(child, 'exit')).toEqual([130, null])
    // It says what it has changed, and nothing is wrong with that.
    const [first, second, end] = (await stderr).split('\n')
    expect(first).toBe(
      `warning: changed during the run, and restored unless a message above says otherwise: ${nameOf('replica-1')}: replay was paused and resumed, and recovery_min_apply_delay set (before: not by ALTER SYSTEM)`,
    )
    expect(second).toMatch(/recovery_min_apply_delay set \(before: '7ms'\)$/)
    expect(end).toBe('')
  })

  test('a replica that dies ends the run; the other replicas are restored, and the rest is reported', LONG, async () => {
    const child = cli.start(['verify', ...urls(), ...LIGHT, '--inject', '--duration', '600'])
    const stderr = text(child.stderr!)
    await until(async () => (await state('replica-1')).delay === '500', 'a delay of its own', HANGS_MS)
    await cluster.kill('replica-2')
    expect(await once(child, 'exit')).toEqual([1, null])
    await cluster.start('replica-2')
    expect(await stderr).toMatch(
      new RegExp(`warning: ${nameOf('replica-2')} could not be restored .*ALTER SYSTEM SET recovery_min_apply_delay = '7ms';`),
    )
    await delayOwn()
    await cluster.caughtUp()
  })

  test('without its rights it changes nothing, and names the missing rights', LONG, async () => {
    await cluster.query('primary', `create role app login password 'sesame'`)
    await cluster.caughtUp()
    const asApp = urls().map(each => (each.startsWith('--') ? each : each.replace(/\/\/[^@]*@/, '//app:sesame@')))
    const injecting = await cli.run(['verify', ...asApp, '--inject', '--duration', '2'])
    expect([injecting.code, injecting.stdout]).toEqual([1, ''])
    expect(injecting.stderr).toMatch(
      /the user app lacks permission to pause or delay replay on .*GRANT EXECUTE ON FUNCTION pg_wal_replay_pause\(\).* TO "app"/,
    )
    await cluster.query('primary', 'grant pg_monitor to app')
    await cluster.caughtUp()
    const creating = await cli.run(['verify', ...asApp, '--duration', '2'])
    expect([creating.code, creating.stdout]).toEqual([1, ''])
    expect(creating.stderr).toMatch(/GRANT CREATE ON DATABASE/)

    // What it says is enough.
    await cluster.query('primary', 'grant create on database postgres to app')
    await cluster.query(
      'primary',
      'grant execute on function pg_wal_replay_pause(), pg_wal_replay_resume(), pg_reload_conf() to app; ' +
        'grant alter system on parameter recovery_min_apply_delay to app',
    )
    // Without this right it would not see that a replica has a delay of its own, and remove that at the end.
    await cluster.query('primary', 'revoke pg_monitor from app')
    await cluster.caughtUp()
    const blind = await cli.run(['verify', ...asApp, '--inject', '--duration', '2'])
    expect([blind.code, blind.stdout]).toEqual([1, ''])
    expect(blind.stderr).toMatch(/GRANT pg_read_all_settings TO "app"/)
    await cluster.query('primary', 'grant pg_monitor to app')
    await cluster.caughtUp()
    const allowed = await cli.run(['verify', ...asApp, ...LIGHT, '--inject', '--duration', '4', '--json'])
    expect([allowed.code, allowed.stderr]).toEqual([0, ''])
    expect(json(allowed)).toMatchObject({ conclusive: true, violations: 0 })
  })

  test('reports a schema that a killed run has left', LONG, async () => {
    await cluster.lag('replica-1', 1_000)
    await cluster.query('primary', 'create schema tidemark_verify_00000000deadbeef')
    const { code, stdout, stderr } = await cli.run(['verify', ...urls(), ...LIGHT, '--duration', '3'])
    expect(stdout).toMatch(/^path +reads .+\n\nThe guarantee holds: [^\n]*\n$/s)
    expect(stdout).not.toContain('\x1b')
    expect(stderr).toMatch(
      /^warning: an earlier run was killed and left a schema\. .* drop schema if exists tidemark_verify_00000000deadbeef cascade;\n$/,
    )
    expect(code).toBe(0)
    expect(await schemas()).toEqual(['tidemark_verify_00000000deadbeef'])
    await cluster.query('primary', 'drop schema tidemark_verify_00000000deadbeef cascade')
    await cluster.lag('replica-1', 0)
  })
})

test('without any lag the run proves nothing: exit code 2', LONG, async () => {
  // Every commit waits until the replica shows it.
  await using cluster = await startCluster({ replicas: 1 })
  await cluster.query('primary', `alter system set synchronous_standby_names = '*'`)
  await cluster.query('primary', `alter system set synchronous_commit = 'remote_apply'`)
  await cluster.query('primary', 'select pg_reload_conf()')
  await until(
    async () => {
      const [row] = await cluster.query<{ state: string }>('primary', 'select sync_state as state from pg_stat_replication')
      return row?.state === 'sync'
    },
    'the replica is synchronous',
    HANGS_MS,
  )
  const args = ['--primary', cluster.url('primary'), '--replica', cluster.url('replica-1'), '--duration', '2']
  const { code, stdout, stderr } = await cli.run(['verify', ...args, ...LIGHT, '--json'])
  expect(stderr).toMatch(/^Inconclusive: none of \d+ reads without Tidemark missed a write/)
  expect(code).toBe(2)
  expect(JSON.parse(stdout)).toMatchObject({ conclusive: false, violations: 0, control: { violations: 0 } })
})

test('a fence that is broken is reported as violations, in words, and by the exit code', LONG, async () => {
  const broken = await CompiledCli.copy()
  onTestFinished(() => broken.remove())
  broken.patch('core/node/node-position.js', 'this.applied >= offset', 'true')

  // The lag that verify injects comes and goes, and on a busy machine a path's few reads can all miss it. A read can take
  // seconds there, so this lag is long. It is half of the time for which verify waits until the replica has its table.
  await using cluster = await startCluster({ replicas: 1 })
  await cluster.lag('replica-1', 15_000)
  const urls = ['--primary', cluster.url('primary'), '--replica', cluster.url('replica-1')]

  const { code, stdout, stderr } = await broken.run(['verify', ...urls, ...LIGHT, '--duration', '6'])

  expect(stderr).toMatch(
    /^The guarantee does not hold: \d+ violations in \d+ reads through Tidemark\. That must never happen\.\n$/,
  )
  expect(code).toBe(1)
  expect(stdout).toMatch(/^(?!control)[^:]+\S {2,}\d+ +\d+ +[1-9]\d* /m)
  // What does not go by that rule is not blamed.
  expect(stdout).toMatch(/^rung primary {2,}\d+ +\d+ +0 /m)
  expect(stdout).toMatch(/^[a-z -]+\d?: read-your-writes: operation \d+ of session .* wrote .*, which does not include it$/m)
  expect(stdout).toMatch(/^latest, [a-z ]+: latest: operation \d+ of session .*, the writer.* wrote /m)
})
