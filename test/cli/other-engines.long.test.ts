/** `status`, `dashboard` and `demo` on MySQL and MariaDB, and the demo of the proxy. */
import type { ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { createConnection } from 'mysql2/promise'
import pg from 'pg'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import type { StatusReport } from '../../src/cli/status/observer.ts'
import { type Cluster, startMysqlCluster } from '../../src/testing/index.ts'
import { describeEachFlavor, describeFlavor, MYSQL_START_MS } from '../support/mysql-flavors.ts'
import { CompiledCli } from './compiled-cli.ts'

let cli: CompiledCli
beforeAll(async () => {
  cli = await CompiledCli.compile()
}, MYSQL_START_MS)
afterAll(() => cli?.remove())

/** Resolves to the first group of `pattern` in what a running command prints. */
async function printed(child: ChildProcess, pattern: RegExp): Promise<string> {
  let text = ''
  for await (const chunk of child.stdout!.setEncoding('utf8').iterator({ destroyOnReturn: false })) {
    text += chunk
    const found = pattern.exec(text)
    if (found !== null) return found[1]!
  }
  throw new Error(`the command has ended, and printed only: ${text}`)
}

async function interrupt(child: ChildProcess): Promise<number> {
  const exited = once(child, 'exit')
  child.kill('SIGINT')
  return (await exited)[0]
}

describeEachFlavor('the commands', flavor => {
  let cluster: Cluster
  beforeAll(async () => {
    cluster = await startMysqlCluster({ flavor, replicas: 1, durable: true })
    await cluster.query('primary', 'CREATE TABLE notes (n int PRIMARY KEY)')
    await cluster.caughtUp()
  }, MYSQL_START_MS)
  afterAll(() => cluster?.close())

  const urls = () => cluster.nodes.map(node => cluster.url(node))
  const found = async () => {
    const report: StatusReport = JSON.parse((await cli.run(['status', ...urls(), '--json'])).stdout)
    return report.findings.filter(({ severity }) => severity !== 'note').map(finding => finding.found)
  }

  test('status finds nothing wrong with a sound cluster', async () => {
    const { code, stdout } = await cli.run(['status', ...urls()])
    expect(stdout).toMatch(/primary +used[\s\S]+replica +used/)
    expect(stdout).not.toMatch(/^[!✗]/m)
    expect(code).toBe(0)
  })

  test('status takes the password from MYSQL_PWD, unless the URL has one', async () => {
    const password = 'p@ss/wörd %'
    await cluster.query('primary', `CREATE USER watcher IDENTIFIED BY '${password}'`)
    await cluster.query('primary', 'GRANT SELECT ON *.* TO watcher')
    const codeOf = async (inUrl: string, env: NodeJS.ProcessEnv) => {
      const parts = { username: 'watcher', password: encodeURIComponent(inUrl), search: '?allowPublicKeyRetrieval=true' }
      return (await cli.run(['status', Object.assign(new URL(cluster.url('primary')), parts).href], env)).code
    }
    expect(await codeOf('', {})).toBe(1)
    expect(await codeOf('', { MYSQL_PWD: password })).toBe(0)
    expect(await codeOf(password, { MYSQL_PWD: 'wrong' })).toBe(0)
  })

  test.each([
    [
      'a wrong password',
      { password: 'wrong', search: '?allowPublicKeyRetrieval=true' },
      /rejected the user name or password: .*\n.*\n {2}Fix: .*MYSQL_PWD/,
    ],
    ['a wrong database', { pathname: '/missing' }, /cannot open the database: .*\n.*\n {2}Fix: Check the database name/],
    ['a wrong port', { port: '1' }, /is unreachable: .*ECONNREFUSED/],
  ])('status recognizes %s', async (_, change, finding) => {
    const { stdout } = await cli.run(['status', Object.assign(new URL(cluster.url('primary')), change).href])
    expect(stdout).toMatch(finding)
  })

  test('status distinguishes a primary in maintenance from a missing one', async () => {
    await cluster.query('primary', 'SET GLOBAL read_only = ON')
    onTestFinished(async () => void (await cluster.query('primary', 'SET GLOBAL read_only = OFF')))
    const { stdout } = await cli.run(['status', ...urls()])
    expect(await found()).toContain('is read-only, and other servers replicate from it')
    expect(stdout).not.toMatch(/Promote a replica/)
    expect((await cli.run(['status', cluster.url('replica-1')])).stdout).toMatch(/Promote a replica/)
  })

  test('the dashboard shows the nodes', async () => {
    const child = cli.start(['dashboard', ...urls(), '--port', '0'])
    const stream = await fetch(new URL('events', await printed(child, /Open (\S+)\n/)))
    const reader = stream.body!.pipeThrough(new TextDecoderStream()).getReader()
    let seen = ''
    while (!/"role":"replica"/.test(seen)) {
      const { value, done } = await reader.read()
      if (done) throw new Error(`the stream has ended after: ${seen}`)
      seen += value
    }
    expect(seen).toContain('"role":"primary"')
    expect(await interrupt(child)).toBe(0)
  })

  if (flavor === 'mysql') {
    test('the advice of status closes a gap that all servers share', async () => {
      const uuid = 'bbbbbbbb-bbbb-bbbb-bbbb-bbbbbbbbbbbb'
      for (const node of cluster.nodes) await cluster.query(node, `SET GLOBAL gtid_purged = '+${uuid}:1-3:5'`)
      const { stdout } = await cli.run(['status', ...urls(), '--json'])
      expect(stdout).not.toContain('rebuild')

      const admin = await createConnection({ uri: cluster.url('primary'), multipleStatements: true })
      await admin.query(/SET gtid_next[^"]*'/.exec(stdout)![0]).finally(() => admin.end())
      await cluster.caughtUp()
      expect(await found()).not.toContainEqual(expect.stringContaining('gap'))
    })
  }

  test('status warns of relaxed flushing, and of a stopped, writable replica with an errant transaction', async () => {
    await cluster.pause('replica-1')
    await cluster.query('primary', 'SET GLOBAL sync_binlog = 0, GLOBAL innodb_flush_log_at_trx_commit = 2')
    await cluster.query('replica-1', 'SET GLOBAL read_only = OFF')
    await cluster.query('replica-1', 'INSERT INTO notes VALUES (1)')
    expect(await found()).toEqual(
      expect.arrayContaining([
        'innodb_flush_log_at_trx_commit = 2',
        'sync_binlog = 0',
        'is a replica, but not read-only',
        expect.stringMatching(/^\w+_SQL_Running is No$/),
        expect.stringMatching(/^has errant transactions/),
      ]),
    )
  })

  if (flavor === 'mysql') {
    test('status warns of a gap', async () => {
      const uuid = 'aaaaaaaa-aaaa-aaaa-aaaa-aaaaaaaaaaaa'
      await cluster.query('replica-1', `SET GLOBAL gtid_purged = '+${uuid}:1-3:5'`)
      expect(await found()).toContain(`has a gap in its GTIDs: it lacks ${uuid}:4, but has number 5`)
    })
  }
})

describeFlavor('mariadb', 'the demo', flavor => {
  test('misses writes on any replica, and none through Tidemark', async () => {
    // The replica is later than the run is long, so each of its reads misses.
    const options = ['--engine', flavor, '--replicas', '1', '--lag', '60000', '--rounds', '2']
    const { stdout, stderr } = await cli.run(['demo', '--once', '--json', ...options])
    const [anyReplica, , tidemark, commitWait] = JSON.parse(stdout || stderr).policies
    expect(anyReplica.violations).toBeGreaterThan(0)
    for (const policy of [tidemark, commitWait]) {
      expect(policy.writes).toBeGreaterThan(0)
      expect(policy).toMatchObject({ violations: 0, failedRequests: 0 })
    }
  })
})

test('demo --proxy prints a URL at which a read sees the write before it', async () => {
  const child = cli.start(['demo', '--proxy', '--port', '0', '--replicas', '1', '--lag', '60000'])
  const [url, replica] = (await printed(child, /psql ([\s\S]+without the proxy: \S+)\n/)).split(/\n[\s\S]+: /)
  const mine = async (from: string, first = 'SELECT') => {
    const client = new pg.Client(from)
    onTestFinished(() => client.end())
    await client.on('error', () => {}).connect()
    await client.query(first)
    return (await client.query("SELECT caption FROM photos WHERE author = 'me'")).rows
  }
  expect(await mine(url!, "INSERT INTO photos (author, caption) VALUES ('me', 'Hello')")).toEqual([{ caption: 'Hello' }])
  expect(await mine(replica!)).toEqual([])
  expect(await interrupt(child)).toBe(0)
})
