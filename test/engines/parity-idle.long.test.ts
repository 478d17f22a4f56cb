/** Idle connections behave as in a plain pool. Each test runs on both, so the plain pool is its control. */
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import type { Socket } from 'node:net'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import type pg from 'pg'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { stackManifest } from '../../proof/environments/programs.ts'
import type { ExitSetup } from '../../proof/parity/idle/exit-script.ts'
import type { GaugeSetup } from '../../proof/parity/idle/gauge-script.ts'
import { openPool, READ, SIDES } from '../../proof/parity/idle/open-pool.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { INSTALL_TIMEOUT_MS } from '../examples/install-example.ts'
import { portOf, until, withPort } from '../support/database.ts'
import { tcpProxy } from '../support/tcp-proxy.ts'

const SCRIPTS = join(import.meta.dirname, '../../proof/parity/idle')

let cluster: Cluster
let manifest: string

beforeAll(async () => {
  manifest = await stackManifest()
  cluster = await startCluster({ replicas: 2 })
  await cluster.query('primary', 'CREATE TABLE notes (id int)')
  await cluster.caughtUp()
}, INSTALL_TIMEOUT_MS)
afterAll(() => cluster?.close())

const times = <T>(length: number, work: () => Promise<T>) => Promise.all(Array.from({ length }, work))

describe.each(SIDES)('with %s', side => {
  const direct = () => ({ side, primary: cluster.url('primary'), reader: { url: cluster.url('replica-1') } })

  /** Fills a pool behind a balanced address. Its connections lead to the two replicas in turn, and become idle in that order. */
  async function behindBalancer(limits: pg.PoolConfig & { max: number }) {
    const ports = cluster.replicas.map(node => portOf(cluster.url(node)))
    const balancer = await tcpProxy(ports[0]!)
    const reader = { url: withPort(cluster.url('replica-1'), balancer.port), balanced: true }
    const pool = await openPool({ ...direct(), reader, limits })
    onTestFinished(() => pool.close().finally(() => balancer.close()))

    /** The balancer's connection to a replica, for each read. */
    const reads: Socket[] = []
    balancer.onRequest = (chunk, upstream) => void (chunk.includes(READ) && reads.push(upstream))

    const held: (() => Promise<void>)[] = []
    while (held.length < limits.max) {
      balancer.target = ports[held.length % ports.length]!
      held.push(await pool.hold())
    }
    for (const free of held) await free()
    return { pool, ports, reads }
  }

  test.for([0, 300])('the replicas of a balanced address share the reads of pages that are %i ms apart', async pauseMs => {
    const { pool, ports, reads } = await behindBalancer({ max: 8, idleTimeoutMillis: 0 })

    reads.length = 0
    for (let pages = 0; pages < 10; pages++) await sleep(pauseMs).then(() => times(4, pool.read))

    const shares = ports.map(port => reads.filter(({ remotePort }) => remotePort === port).length / reads.length)
    expect(Math.min(...shares)).toBeGreaterThanOrEqual(0.25)
  })

  test('a busy connection to a balanced address gets no further read after its lifetime', async () => {
    const { pool, reads } = await behindBalancer({ max: 4, maxLifetimeSeconds: 1 })
    const old = new Set(reads)

    // The pool has set its timers of the same length earlier, so they fire first.
    let isOver = false
    const lifetime = sleep(1_000).then(() => {
      isOver = true
      reads.length = 0
    })
    await times(4, async () => {
      while (!isOver) await pool.read()
      for (let more = 0; more < 10; more++) await pool.read()
    })
    await lifetime

    // Each connection may have had one read in flight.
    expect(reads.filter(socket => old.has(socket)).length).toBeLessThanOrEqual(old.size)
    expect(reads.length).toBeGreaterThan(old.size)
  })

  test("OpenTelemetry's gauge shows the connections of a resting pool as idle", async () => {
    const setup: GaugeSetup = { ...direct(), limits: { max: 5, idleTimeoutMillis: 0 }, manifest }
    const { stdout } = await promisify(execFile)(process.execPath, [join(SCRIPTS, 'gauge-script.ts'), JSON.stringify(setup)])

    // The instrumentation counts before the pool has taken the last connection back.
    expect(JSON.parse(stdout)).toEqual({ used: 1, idle: 4 })
  })

  test.for([
    ['without close()', { blocks: false, closes: false }],
    ['after close()', { blocks: false, closes: true }],
    ['after blocking its event loop', { blocks: true, closes: false }],
  ] as const)('a script whose idle connection times out on a frozen server ends %s', async ([, habits]) => {
    const limits = { allowExitOnIdle: true, idleTimeoutMillis: 500 }
    // A poll of the frozen server keeps the process alive until its timeout.
    const setup: ExitSetup = { ...direct(), ...habits, limits, pollTimeoutMs: 5_000 }
    const args = [join(SCRIPTS, 'exit-script.ts'), JSON.stringify(setup)]
    const script = spawn(process.execPath, args, { stdio: ['pipe', 'pipe', 'inherit'] })
    onTestFinished(() => void script.kill('SIGKILL'))
    await once(script.stdout, 'data')

    await cluster.freeze('replica-1')
    onTestFinished(() => cluster.thaw('replica-1'))
    script.stdin.end()

    await until(() => script.exitCode !== null, 'the script ends')
    expect(script.exitCode).toBe(0)
  })
})
