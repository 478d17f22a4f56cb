/**
 * The files of `deploy` on real Patroni, under load: HAProxy stands before two proxies that run the unit's command, and the
 * library runs beside them. The tests follow "Deployments" in docs/reference/running-the-proxy.md, and build on each other.
 */
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import pg from 'pg'
import { afterAll, afterEach, beforeAll, describe, expect, test, vi } from 'vitest'
import { type Tidemark, tidemark } from '../../src/engines/postgres/index.ts'
import { createWorkspace, type Workspace } from '../../src/testing/workspace.ts'
import { CompiledCli } from '../cli/compiled-cli.ts'
import { portOf, SECRET, until, withPort } from '../support/database.ts'
import { type HaProxy, haproxyMissing, runHaProxy } from '../support/haproxy.ts'
import { type NodeName, type PatroniCluster, patroniMissing, runQuery, startPatroni } from '../support/patroni.ts'
import { Application, TABLE } from './application.ts'
import { ORDERS, ProxyClients } from './proxy-clients.ts'

const missing = patroniMissing ?? haproxyMissing
if (missing !== undefined) console.warn(`test/patroni/deployment.long.test.ts: ${missing}`)

const WAIT_MS = 90_000
const TIMEOUT_MS = 240_000
/** Without lag, any replica would have a write by the time of its read. */
const LAG_MS = 30
const FOUNDERS = ['node-1', 'node-2'] as const

const shipped = (file: string) => readFileSync(join(import.meta.dirname, '..', '..', 'deploy', file), 'utf8')

/** Runs the unit's command with the unit's variables. `options` stands for /etc/tidemark/proxy.env. */
async function startUnit(cli: CompiledCli, servers: string, options: NodeJS.ProcessEnv) {
  const unit = shipped('tidemark-proxy.service')
  const variables = Object.fromEntries([...unit.matchAll(/^Environment=(\w+)=(.*)$/gm)].map(match => match.slice(1)))
  const words = /^ExecStart=\S+ tidemark (.*)$/m.exec(unit)![1]!.split(' ')
  const args = words.map(word => (word === '/etc/tidemark/servers' ? servers : word))
  const child = cli.start(args, { ...variables, ...options })
  let log = ''
  for (const stream of [child.stdout!, child.stderr!]) stream.on('data', chunk => (log += chunk))
  const logs = (line: RegExp) => vi.waitFor(() => expect(log).toMatch(line), WAIT_MS)
  await logs(/Replicas are \w+\.\n/)
  const page = /health: (\S+)/.exec(log)![1]!
  const clients = async () => Number(/^tidemark_proxy_clients (\d+)/m.exec(await (await fetch(`${page}metrics`)).text())![1])
  return { child, logs, log: () => log, clients, port: /Listening on .*:(\d+)/.exec(log)![1]!, httpPort: portOf(page) }
}
type Unit = Awaited<ReturnType<typeof startUnit>>

/** Only the addresses change, and `maxconn`, for which a test's process may lack the file descriptors. */
function startShippedHaProxy(units: readonly Unit[]): Promise<HaProxy> {
  const addressOf = ({ port, httpPort }: Unit) => `127.0.0.1:${port} check port ${httpPort}`
  return runHaProxy(port =>
    shipped('haproxy.cfg')
      .replace(/maxconn \d+/, 'maxconn 100')
      .replace(/bind \S+/, `bind 127.0.0.1:${port}`)
      .replace(/proxy-(\d):6543 check port 9090/g, (_, number) => addressOf(units[number - 1]!)),
  )
}

describe.skipIf(missing !== undefined)(
  `the shipped deployment${missing === undefined ? '' : ` (${missing})`}`,
  { timeout: TIMEOUT_MS },
  () => {
    let cli: CompiledCli
    let workspace: Workspace
    let patroni: PatroniCluster
    let units: Unit[]
    let haproxy: HaProxy
    let db: Tidemark
    let application: Application
    let clients: ProxyClients
    let leader: NodeName

    const port = (node: NodeName) => portOf(patroni.url(node))
    const serversFile = () => join(workspace.directory, 'servers')
    const list = (nodes: readonly NodeName[]) => writeFileSync(serversFile(), nodes.map(node => patroni.url(node)).join('\n'))
    const otherFounder = () => FOUNDERS.find(node => node !== leader)!

    beforeAll(async () => {
      cli = await CompiledCli.compile()
      workspace = await createWorkspace()
      // No leader dies here. A short lease would only let a busy machine cause a failover.
      patroni = await startPatroni({ members: FOUNDERS, lagMs: LAG_MS, times: { ttl: 120, loop_wait: 1, retry_timeout: 50 } })
      leader = await patroni.leader()
      await runQuery(patroni.url(leader), `${TABLE}; ${ORDERS}`)
      const authority = (await patroni.members()).map(member => member.api_url)
      list(FOUNDERS)
      const options = { TIDEMARK_PROXY_LISTEN: '0', TIDEMARK_PROXY_HTTP: '0', TIDEMARK_PROXY_AUTHORITY: authority.join() }
      units = await Promise.all([1, 2].map(() => startUnit(cli, serversFile(), options)))
      haproxy = await startShippedHaProxy(units)
      const nodes = FOUNDERS.map(name => ({ name, url: patroni.url(name) }))
      db = await tidemark({ guarantee: 'read-your-writes', nodes, authority, secret: SECRET, logger: { warn() {} } })
      application = new Application(db)
      clients = new ProxyClients(withPort(patroni.url(leader), haproxy.port))
    }, TIMEOUT_MS)

    afterEach(({ task }) => {
      const describeCodes = (codes: string[]) =>
        codes.length === 0 ? '0' : `${codes.length} (${[...new Set(codes)].join(', ')})`
      const ofProxies = `${describeCodes(clients.failures.splice(0))} of ${clients.statements} statements through the proxies`
      if (clients.statements > 0)
        console.info(
          `Failed: ${ofProxies}, and ${describeCodes(application.failures.splice(0).map(({ code }) => code))} writes of the library`,
        )
      clients.statements = 0
      if (task.result?.state === 'fail') for (const unit of units) console.info(unit.log())
    })

    afterAll(async () => {
      cli?.remove()
      await haproxy?.close()
      await Promise.all([clients?.stop(), application?.stop()])
      await db?.close()
      await patroni?.close()
      await workspace?.remove()
    }, TIMEOUT_MS)

    /** Everybody writes on the leader, `replica` serves reads, and no read so far has missed its write. */
    async function expectService(replica: NodeName): Promise<void> {
      await Promise.all([clients.areServedBy(port(leader), port(replica), WAIT_MS), application.goesOn(20, WAIT_MS)])
      expect(application.acknowledged.at(-1)!.note.port).toBe(port(leader))
      expect(clients.rounds.filter(({ read }) => read?.found === 0)).toEqual([])
      expect(application.broken).toEqual([])
    }

    async function switchTo(candidate: NodeName): Promise<void> {
      const old = leader
      await until(() => patroni.isWhole(), 'every standby follows the leader', WAIT_MS)
      await patroni.switchover(old, candidate)
      leader = candidate
      await expectService(old)
    }

    async function reload(nodes: readonly NodeName[], change: RegExp): Promise<void> {
      list(nodes)
      for (const { child } of units) child.kill('SIGHUP')
      for (const unit of units) await unit.logs(change)
    }

    test('both proxies run commit wait, and get clients', async () => {
      await expectService(otherFounder())
      for (const unit of units) {
        expect(unit.log()).toMatch(/^The guarantee is commit-wait: .* Replicas are on\.$/m)
        await expect.poll(unit.clients, { timeout: WAIT_MS }).toBeGreaterThan(0)
      }
    })

    test('service returns after a switchover', () => switchTo(otherFounder()))

    test('a new member serves reads after a reload', async () => {
      await patroni.join(['node-3'])
      await reload([...FOUNDERS, 'node-3'], /Reloaded: .* was added/)
      await db.addNode({ name: 'node-3', url: patroni.url('node-3') })
      await expectService('node-3')
    })

    test('service returns after a switchover to that member, which the authority does not list', () => switchTo('node-3'))

    test('service goes on when an old member is taken out', async () => {
      await reload(['node-2', 'node-3'], /Reloaded: .* was removed/)
      await db.removeNode('node-1')
      await patroni.kill('node-1')
      await expectService('node-2')
    })

    test('the clients of a stopped proxy move to the other one', async () => {
      const { child, clients: count } = units[0]!
      await expect.poll(count, { timeout: WAIT_MS }).toBeGreaterThan(0)
      child.kill('SIGTERM')
      expect(await once(child, 'exit')).toEqual([0, null])
      await expectService('node-2')
    })

    test('the last leader has every acknowledged write', async () => {
      await Promise.all([clients.stop(), application.stop()])
      const notes = [...application.acknowledged, ...application.withoutPosition].map(({ note }) => note)
      for (const [table, rows] of Object.entries({ notes, orders: clients.rounds })) {
        const lost = await runQuery(patroni.url(leader), `SELECT unnest($1::int[]) EXCEPT SELECT id FROM ${table}`, [
          rows.map(({ id }) => id),
        ])
        expect(lost).toEqual([])
      }
      expect(new Set(clients.rounds.map(({ writtenOn }) => writtenOn)).size).toBe(3)
    })

    test('without a primary, a new client still reaches a proxy, and gets an explanation', async () => {
      // Without its Patroni, the standby is not promoted.
      await patroni.abandon('node-2')
      await patroni.kill(leader)
      const lastCheck = () =>
        haproxy
          .log()
          .match(/(?<=Server healthy\/second is )\w+/g)
          ?.at(-1)
      await expect.poll(lastCheck, { timeout: WAIT_MS }).toBe('DOWN')
      await expect(new pg.Client(withPort(patroni.url(leader), haproxy.port)).connect()).rejects.toMatchObject({ code: '57P03' })
    })
  },
)
