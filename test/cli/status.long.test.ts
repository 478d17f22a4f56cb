import { once } from 'node:events'
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import type { StatusReport } from '../../src/cli/status/observer.ts'
import type { Inspection, ServerFacts } from '../../src/engines/postgres/admin/inspect.ts'
import { ADVICE, examined } from '../../src/engines/postgres/admin/server-problems.ts'
import type { NodeStatus } from '../../src/engines/postgres/index.ts'
import { type Finding, findingsOf as findingsOfCluster } from '../../src/engines/sql/admin/findings.ts'
import { keyOf } from '../../src/modes/commit-wait/entry.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { pgBouncerMissing, startPgBouncer } from '../support/pgbouncer.ts'
import { whilePaused } from '../support/replicas.ts'
import { tlsMissing, tlsOnly } from '../support/tls-only.ts'
import { CompiledCli, type Finished } from './compiled-cli.ts'

const FACTS: ServerFacts = {
  version: '17.2',
  versionNumber: 170_002,
  recovering: false,
  system: '1',
  user: 'app',
  maySeeReceiver: true,
  mayReadHistory: true,
  receiver: undefined,
  replayPaused: false,
  settings: {
    synchronous_commit: 'on',
    fsync: 'on',
    full_page_writes: 'on',
    hot_standby_feedback: 'on',
    max_standby_streaming_delay: '30000',
    recovery_min_apply_delay: '0',
    restore_command: '',
    recovery_target_timeline: 'latest',
    default_transaction_read_only: 'off',
  },
  region: undefined,
}

function status(node: string, overrides: Partial<NodeStatus>): NodeStatus {
  const position = { timeline: 1, applied: '0/1', behindBytes: 0, stalenessMs: 3 }
  const load = { balanced: false, inFlight: 0, latencyMs: 1, ageMs: 0 }
  return { node, role: 'primary', usable: true, problem: undefined, region: undefined, ...position, ...load, ...overrides }
}

type NodeReport = { status: NodeStatus; inspection: Inspection }

const findingsOf = (reports: NodeReport[]) =>
  findingsOfCluster(
    reports.map(({ status, inspection }) => ({ status, server: examined(status.node, inspection) })),
    ADVICE,
  )

type Overrides = Partial<Omit<ServerFacts, 'settings'>> & { settings?: Record<string, string> }

function primary(overrides: Overrides = {}, node: Partial<NodeStatus> = {}): NodeReport {
  const facts = { ...FACTS, ...overrides, settings: { ...FACTS.settings, ...overrides.settings } }
  return { status: status('p', node), inspection: { facts } }
}

function standby(overrides: Overrides = {}, node: Partial<NodeStatus> = {}): NodeReport {
  const { inspection } = primary({ recovering: true, receiver: 'streaming', ...overrides })
  return { status: status('s', { role: 'replica', ...node }), inspection }
}

function unreachable(hotStandbyOff = false): NodeReport {
  const failure = { kind: 'unreachable', message: 'timeout expired', hotStandbyOff } as const
  return { status: status('x', { role: undefined, usable: false, problem: failure.message }), inspection: { failure } }
}

const brief = (findings: readonly Finding[]) => findings.map(({ severity, node, found }) => [severity, node, found])

describe('findings', () => {
  test('there are none about a primary and a streaming standby with the advised settings', () => {
    expect(findingsOf([primary(), standby()])).toEqual([])
  })

  test.each<[string, NodeReport, Finding['severity'], RegExp]>([
    ['asynchronous commits', primary({ settings: { synchronous_commit: 'off' } }), 'warning', /^synchronous_commit = off/],
    ['no fsync', primary({ settings: { fsync: 'off' } }), 'warning', /^fsync = off/],
    ['a read-only primary', primary({ settings: { default_transaction_read_only: 'on' } }), 'warning', /read_only = on/],
    [
      'a primary that may not see',
      primary({ maySeeReceiver: false }),
      'note',
      /"app" lacks permission to read pg_stat_wal_receiver/,
    ],
    ['a primary that may not read', primary({ mayReadHistory: false }), 'note', /"app" cannot read the timeline history/],
    [
      'a standby that may not see',
      standby({ maySeeReceiver: false, receiver: undefined }),
      'warning',
      /"app" lacks permission to read pg_stat_wal_receiver/,
    ],
    ['a standby without a receiver', standby({ receiver: undefined }), 'warning', /no WAL receiver/],
    ['a receiver that waits', standby({ receiver: 'waiting' }), 'warning', /waiting, not streaming/],
    ['an archive', standby({ receiver: undefined, settings: { restore_command: 'cp' } }), 'warning', /archive/],
    ['a pause', standby({ replayPaused: true }), 'warning', /replay is paused/],
    ['a delay', standby({ settings: { recovery_min_apply_delay: '300000' } }), 'note', /= 5 min/],
    [
      'conflicts for ever',
      standby({ settings: { max_standby_streaming_delay: '-1', hot_standby_feedback: 'off' } }),
      'note',
      /delay = -1 with/,
    ],
    ['the default delay', standby({ settings: { hot_standby_feedback: 'off' } }), 'note', /with hot_standby_feedback = off/],
    ['another timeline', standby({ settings: { recovery_target_timeline: '3' } }), 'note', /timeline = 3/],
    ['a stuck standby', standby({}, { isStuck: true }), 'warning', /is stuck/],
    ['the cause of a stuck standby', standby({ replayPaused: true }, { isStuck: true }), 'warning', /replay is paused/],
    ['a long lag', standby({}, { stalenessMs: 90_000 }), 'note', /replication lag is 2 min/],
    ['an old server', standby({ version: '12.3', versionNumber: 120_003 }, { usable: false }), 'warning', /12\.3 is too old/],
    ['whatever else', standby({}, { usable: false, problem: 'it sulks' }), 'warning', /is not used: it sulks/],
    ['no answer', unreachable(), 'warning', /is unreachable/],
  ])('%s', (_, report, severity, found) => {
    const isPrimary = report.status.role === 'primary'
    const findings = findingsOf(isPrimary ? [report, standby()] : [primary(), report, standby()])
    expect(brief(findings)).toEqual([[severity, report.status.node, expect.stringMatching(found)]])
    for (const { why, advice } of findings) expect([why, advice]).not.toContain('')
  })

  const [reads, readsOther, off] = [`cw 100 ${keyOf('s')}/`, `cw 100 ${keyOf('t')}/`, 'cw 100 /']
  test.each<[string, string[], RegExp[]]>([
    ['all wait for the replica', [reads, `cw 100 /${keyOf('s')}`, 'cw 100 ****/'], []],
    ['one process lacks it', [reads, off], [/^warning s is out of sync.*backend 1 .*find it healthy/]],
    ['all have dropped it', [off, readsOther], [/^warning s is out of sync.*backend 1 .*less than 100 ms/]],
    ['replicas are switched off', [off], [/^note p .*use no replica/]],
  ])('entries of commit wait: %s', (_, texts, expected) => {
    const entries = texts.map((text, at) => ({ text: `tidemark ${text}`, by: `backend ${at}` }))
    const findings = findingsOf([primary({ entries }), standby({ incarnation: 's' })])
    expect(findings.map(({ severity, node, found, advice }) => [severity, node, found, advice].join(' '))).toEqual(
      expected.map(line => expect.stringMatching(line)),
    )
  })

  test('long conflicts are no finding when the standby sends feedback to the primary', () => {
    const settings = { max_standby_streaming_delay: '-1', hot_standby_feedback: 'on' }
    expect(findingsOf([primary(), standby({ settings })])).toEqual([])
  })

  test('a standby with hot_standby = off is not reported as down', () => {
    const [finding] = findingsOf([primary(), standby(), unreachable(true)])
    expect(finding?.advice).toContain('hot_standby = on')
  })

  test('without a primary or any node nothing can be guaranteed; two primaries are no better than none', () => {
    expect(brief(findingsOf([standby()]))).toEqual([['fatal', undefined, expect.stringMatching(/no usable primary/)]])
    expect(brief(findingsOf([unreachable()]))[0]).toEqual(['fatal', undefined, 'no server is usable'])
    const torn = { usable: false, problem: 'two primaries' }
    expect(brief(findingsOf([primary({}, torn), primary({}, torn)])).slice(0, 2)).toEqual([
      ['fatal', undefined, 'no server is usable'],
      ['warning', undefined, '2 servers accept writes, and none is used as the primary'],
    ])
    const stray = primary({}, { usable: false, problem: 'is a stray: it gets nothing. Rebuild it.' })
    expect(brief(findingsOf([primary(), stray, standby()]))).toEqual([
      ['warning', stray.status.node, 'is a stray: it gets nothing'],
    ])
    expect(brief(findingsOf([primary()]))).toEqual([['note', undefined, expect.stringMatching(/no usable replica/)]])
  })
})

describe('tidemark status', () => {
  let cli: CompiledCli
  let cluster: Cluster

  beforeAll(async () => {
    const started = await Promise.all([
      CompiledCli.compile(),
      startCluster({ replicas: 2, settings: { hot_standby_feedback: 'on' } }),
    ])
    cli = started[0]
    cluster = started[1]
  })

  afterAll(async () => {
    cli.remove()
    await cluster.close()
  })

  const idOf = (node: string) => new URL(cluster.url(node)).host
  const json = ({ stdout }: Finished) => JSON.parse(stdout) as StatusReport

  /** Whatever else is wrong with a cluster for tests: it does not flush to disk. */
  function without(found: string, { findings }: StatusReport) {
    return brief(findings.filter(finding => finding.found !== found))
  }

  test('shows the nodes of a cluster, and never a password', async () => {
    const { code, stdout, stderr } = await cli.run(['status', ...cluster.urls])
    expect([code, stderr]).toEqual([0, ''])
    for (const node of cluster.nodes) {
      const role = node === cluster.primary ? 'primary' : 'replica'
      expect(stdout).toMatch(new RegExp(`^${idOf(node)} +${role} +used +1 +[0-9A-F]+/[0-9A-F]+ .*\\d+\\.\\d+$`, 'm'))
    }
    expect(stdout).toMatch(/^! \S+: fsync = off\n {2}A power failure .*\n {2}Fix: Turn it on/m)
    expect(stdout).toMatch(/\nOK: 1 primary, 2 usable replicas, 1 warning\n$/)
    expect(stdout).not.toContain('\x1b')
    expect(stdout + stderr).not.toContain(new URL(cluster.url('primary')).password)
  })

  test('--json has the positions of the replicas, and the findings', async () => {
    await cluster.caughtUp()
    const report = json(await cli.run(['status', '--json', ...cluster.urls]))
    expect(report.ok).toBe(true)
    expect(report.nodes.map(({ role, usable }) => [role, usable])).toEqual([
      ['primary', true],
      ['replica', true],
      ['replica', true],
    ])
    for (const { stalenessMs } of report.nodes) expect(stalenessMs).toBeGreaterThanOrEqual(0)
    expect(without('fsync = off', report)).toEqual([])
  })

  test('finds what holds replicas up', async () => {
    await cluster.lag('replica-1', 5_000)
    await cluster.pause('replica-2')
    const report = json(await cli.run(['status', '--json', ...cluster.urls]))
    await cluster.lag('replica-1', 0)
    await cluster.resume('replica-2')
    expect(without('fsync = off', report)).toEqual([
      ['warning', idOf('replica-2'), 'replay is paused'],
      ['note', idOf('replica-1'), 'recovery_min_apply_delay = 5.0 s'],
    ])
  })

  test('a user without rights costs a node, and what is to be run helps', async () => {
    await cluster.query('primary', `create role stranger login password 'sesame'`)
    await cluster.caughtUp()
    const strange = new URL(cluster.url('replica-1'))
    strange.username = 'stranger'
    strange.password = 'sesame'
    const look = () => cli.run(['status', cluster.url('primary'), strange.href, cluster.url('replica-2')])
    const { code, stdout, stderr } = await look()
    expect(code).toBe(0)
    expect(stdout).toMatch(
      /role "stranger" lacks permission to read pg_stat_wal_receiver\n.*\n {2}Fix: .*: npx --no tidemark grants stranger\n/,
    )
    expect(stdout).toMatch(new RegExp(`^${idOf('replica-1')} .* not used`, 'm'))
    expect(stdout + stderr).not.toContain('sesame')

    const grants = await cli.run(['grants', 'stranger'])
    expect([grants.code, grants.stderr]).toEqual([0, ''])
    await cluster.query('primary', grants.stdout)
    await cluster.caughtUp()
    const after = await look()
    expect(after.stdout).not.toContain('stranger')
    expect(after.stdout).toMatch(new RegExp(`^${idOf('replica-1')} .* used`, 'm'))
    expect(after.stdout).not.toContain('not used')
  })

  test('it names the tables whose commits a lagging replica lacks', async () => {
    await cluster.query('primary', (await cli.run(['grants', 'postgres'])).stdout)
    await cluster.query('primary', 'create table visits (n int); create table orders (n int); create table products (n int)')
    await cluster.caughtUp()
    await whilePaused(cluster, async () => {
      for (const table of ['orders', 'visits', 'visits']) await cluster.query('primary', `insert into ${table} values (1), (2)`)
      const { stdout } = await cli.run(['status', ...cluster.urls])
      expect(stdout).toContain('has not applied commits to visits (2), orders (1)\n')
    })
  })

  test('--authority shows the authority and the primary that it names; a wrong one is an error at once', async () => {
    const primary = cluster.url('primary')
    const { code, stdout } = await cli.run(['status', '--authority', primary, ...cluster.urls])
    expect(code).toBe(0)
    expect(stdout).toContain(`\nThe authority ${idOf('primary')} names ${idOf('primary')} as the primary.\n`)
    const refused = await cli.run(['status', '--authority', 'mysql://a:sesame@db', ...cluster.urls])
    expect(refused).toMatchObject({ code: 2, stderr: expect.stringMatching(/an authority URL begins with mysql:/) })
    expect(refused.stderr).not.toContain('sesame')
  })

  test('one argument may list the URLs, and a replica in another database is not used', async () => {
    const urls = [cluster.url('primary'), cluster.url('primary'), cluster.url('replica-1').replace(/postgres$/, 'template1')]
    const { nodes, findings } = json(await cli.run(['status', '--json', ` ${urls}\n`, '']))
    expect(nodes.map(({ usable }) => usable)).toEqual([true, false])
    expect(findings.map(({ found }) => found).join()).toContain('is not used: its connections open the database "template1"')
  })

  test('a primary without positions is reported', () => {
    expect(findingsOf([primary({}, { applied: undefined })])[0]!.found).toBe('refuses position queries')
  })

  test('without a primary the exit code is 1', async () => {
    const { code, stdout } = await cli.run(['status', cluster.url('replica-1'), cluster.url('replica-2')])
    expect(code).toBe(1)
    expect(stdout).toMatch(/^✗ cluster: there is no usable primary/m)
  })

  test('with nobody there the exit code is 1, and each node says why', async () => {
    await using other = await startCluster({ replicas: 0 })
    const url = other.url('primary')
    const { password } = new URL(url)
    await other.stop('primary')
    const { code, stdout, stderr } = await cli.run(['status', url])
    expect([code, stderr]).toEqual([1, ''])
    expect(stdout).toMatch(/is unreachable: .*ECONNREFUSED/)
    expect(stdout).not.toContain(password)
  })

  test.each([
    ['a wrong password', { password: 'wrong' }, /rejected the user name or password: .*\n.*\n {2}Fix: .*PGPASSWORD/],
    ['a missing password', { password: '' }, /rejected the user name or password: /],
    ['a wrong database', { pathname: '/missing' }, /cannot open the database: .*\n.*\n {2}Fix: Check the database name/],
  ])('%s is not reported as an outage', async (_, change, finding) => {
    const primary = Object.assign(new URL(cluster.url('primary')), change).href
    const { code, stdout } = await cli.run(['status', primary, cluster.url('replica-1')])
    expect(code).toBe(1)
    expect(stdout).toMatch(finding)
    expect(stdout).not.toMatch(/unreachable|server is running|Add the primary's URL/)
  })

  test.skipIf(tlsMissing || pgBouncerMissing)('says how to reach a server with a certificate of its own', async context => {
    const server = await tlsOnly(cluster.url('primary'))
    context.onTestFinished(() => server.close())
    const statusWith = (options: string) => cli.run(['status', `${server.url}?${options}`])

    const refused = await statusWith('sslmode=require')
    expect(refused.stdout).toContain('sslrootcert=FILE')
    expect(refused.stdout).toContain('sslmode=no-verify')

    const withSystemRoots = await statusWith('sslrootcert=system')
    expect(withSystemRoots.stdout).toContain('Replace sslrootcert=system')

    const asAdvised = await statusWith('sslmode=no-verify')
    expect(asAdvised.code).toBe(0)
  })

  test.skipIf(pgBouncerMissing)('does not call a dead server behind PgBouncer reachable', async context => {
    await using dying = await startCluster({ replicas: 0 })
    const pooler = await startPgBouncer(dying.url('primary'), { settings: { server_login_retry: 3_600 } })
    const application = new pg.Pool({ connectionString: pooler.url, query_timeout: 1_000 }).on('error', () => {})
    context.onTestFinished(() => application.end().then(() => pooler.close()))
    const answer = () => application.query('SELECT 1').then(() => 'served', String)
    await expect.poll(answer).toBe('served')
    await dying.kill('primary')
    await expect.poll(answer).toContain('server login has been failing')

    const { stdout } = await cli.run(['status', pooler.url])
    expect(stdout).toContain('is unreachable behind its pooler')
    expect(stdout).not.toMatch(/is reachable|with this URL/)
  })

  test('nodes of two systems are not used together', async () => {
    await using other = await startCluster({ replicas: 0 })
    const report = json(await cli.run(['status', '--json', ...cluster.urls, other.url('primary')]))
    // The first node that answers determines the system.
    const strangers = report.nodes.filter(({ usable }) => !usable).map(({ node }) => node)
    expect([cluster.nodes.map(idOf), [new URL(other.url('primary')).host]]).toContainEqual(strangers)
    expect(without('fsync = off', report)).toEqual([
      ['warning', undefined, 'these servers belong to 2 different systems'],
      ...strangers.map(node => ['warning', node, expect.stringContaining('another system')]),
      ...(strangers.length > 1 ? [['note', undefined, expect.stringContaining('no usable replica')]] : []),
    ])
  })

  test('--watch repeats the report until it is interrupted, and shows changes', async () => {
    const child = cli.start(['status', '--json', '--watch', '0.1', ...cluster.urls])
    const reports: StatusReport[] = []
    let rest = ''
    const sees = async (condition: (report: StatusReport) => boolean) => {
      while (!reports.some(condition)) {
        rest += String((await once(child.stdout!, 'data'))[0])
        const lines = rest.split('\n')
        rest = lines.pop()!
        reports.push(...lines.map(line => JSON.parse(line) as StatusReport))
      }
    }
    await sees(({ ok }) => ok)
    await cluster.pause('replica-1')
    await sees(({ findings }) => findings.some(({ found }) => found === 'replay is paused'))
    await cluster.resume('replica-1')
    child.kill('SIGINT')
    expect(await once(child, 'exit')).toEqual([0, null])
  })

  test('leaves no connection behind', async () => {
    await cli.run(['status', ...cluster.urls])
    const client = new pg.Client(cluster.url('primary'))
    await client.connect()
    const count = `select count(*)::int as left from pg_stat_activity where application_name like 'tidemark%'`
    await expect.poll(async () => (await client.query(count)).rows).toEqual([{ left: 0 }])
    await client.end()
  })
})
