/**
 * Two clusters with the same data. The proxy stands before one, which has a replica. The other is the oracle: a single server
 * with direct connections. The operator does the same to both, except that the oracle never restarts. So it also tells what a
 * session must be like that the proxy has rebuilt.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { until } from '../../../src/testing/until.ts'
import { Connection, PATIENCE_MS } from './connection.ts'
import type { OperatorStep } from './scenario.ts'
import { ROLES, SCHEMA, STORED } from './schema.ts'
import { OTHER_SETTINGS } from './statements.ts'
import { Tap } from './tap.ts'

type Place = 'oracle' | 'primary' | `replica-${number}`

const SETTINGS = { autovacuum: 'off', TimeZone: 'UTC', jit: 'off' }
const REPLICA = 'replica-1'
const LAG_MS = 30
/** A read waits for the end of the primary's log, and only a commit sends that to the replica at once. */
const FLUSH = "select pg_logical_emit_message(true, '', '') where pg_current_wal_insert_lsn() > pg_current_wal_flush_lsn()"

export const asApp = (url: string) => Object.assign(new URL(url), { username: 'app', password: 'app' }).href

export class Stage {
  readonly tap = new Tap()
  /** For the proxy. */
  readonly urls: string[] = []
  readonly #cluster: Cluster
  readonly #oracle: Cluster
  readonly #operators = new Map<Place, Connection>()
  /** Keeps the operator's own settings as they are, whatever a scenario changes. */
  #options = ''
  readonly #altered = new Set<string>()
  #replay = 'prompt'

  private constructor(cluster: Cluster, oracle: Cluster) {
    this.#cluster = cluster
    this.#oracle = oracle
  }

  /** The operator disturbs only the first replica. So a second one is often ahead of it, and has other settings. */
  static async open(replicas = 1): Promise<Stage> {
    const options = { settings: SETTINGS, startTimeoutMs: 3 * PATIENCE_MS }
    const stage = new Stage(await startCluster({ ...options, replicas }), await startCluster({ ...options, replicas: 0 }))
    for (const node of stage.#cluster.nodes) stage.urls.push(await stage.tap.before(node, stage.#cluster.url(node)))
    await stage.#onBoth(ROLES)
    const names = OTHER_SETTINGS.map(([name]) => name).join()
    const pinned = `select '-c ' || name || '=' || replace(setting, ' ', '\\ ') from pg_settings where name = any ('{${names}}')`
    stage.#options = (await stage.#run('oracle', pinned)).map(row => row.slice(1, -1)).join(' ')
    for (const operator of stage.#operators.values()) await operator.close()
    return stage
  }

  get oracleUrl(): string {
    return asApp(this.#oracle.url('primary'))
  }

  /** Takes back all that a scenario has done. Then runs `setup` on both primaries. */
  async reset(setup = ''): Promise<void> {
    await this.#setReplay('prompt')
    for (const place of ['oracle', ...this.#nodes] as const) {
      await this.#run(place, "select pg_terminate_backend(pid) from pg_stat_activity where usename = 'app'")
      for (const name of this.#altered) await this.#run(place, `alter system reset ${name}`)
      if (this.#altered.size > 0) await this.#reload(place)
    }
    this.#altered.clear()
    await this.#onBoth(`${SCHEMA}; ${setup}`)
    await this.#cluster.caughtUp()
  }

  /** Resolves to whether the step has happened. A migration that the oracle refuses, or that would wait there, does not. */
  async operate(step: OperatorStep): Promise<boolean> {
    if (step.kind === 'replay') await this.#setReplay(step.state)
    else if (step.kind === 'restart') await this.#restart(step.node)
    else if (step.kind === 'reload') {
      this.#altered.add(step.name)
      const value = step.name === 'search_path' ? step.value : `'${step.value}'`
      const places: Place[] = step.on === 'replica' ? [REPLICA] : ['oracle', 'primary']
      for (const place of step.on === 'both' ? (['oracle', ...this.#nodes] as const) : places) {
        await this.#run(place, `alter system set ${step.name} = ${value}`)
        await this.#reload(place)
      }
    } else {
      if (!(await this.#run('oracle', `set local lock_timeout = 1; ${step.sql}`).catch(() => false))) return false
      await this.#run('primary', step.sql)
    }
    return true
  }

  async flush(): Promise<void> {
    await this.#run('primary', FLUSH)
  }

  stored(place: 'oracle' | 'primary'): Promise<string[]> {
    return this.#run(place, STORED)
  }

  /** Resolves when a client's `pg_sleep()` runs on one of these servers, or `isOver`. */
  async untilAsleep(side: 'direct' | 'proxied', isOver: () => boolean): Promise<void> {
    const asleep = "select from pg_stat_activity where usename = 'app' and wait_event = 'PgSleep'"
    while (!isOver()) {
      for (const place of side === 'direct' ? (['oracle'] as const) : this.#nodes) {
        if ((await this.#run(place, asleep)).length > 0) return
      }
      await sleep(2)
    }
  }

  async close(): Promise<void> {
    this.tap.close()
    for (const operator of this.#operators.values()) operator.server.socket.destroy()
    await Promise.all([this.#cluster.close(), this.#oracle.close()])
  }

  get #nodes(): readonly Place[] {
    return this.#cluster.nodes as readonly Place[]
  }

  #urlOf(place: Place): string {
    return place === 'oracle' ? this.#oracle.url('primary') : this.#cluster.url(place)
  }

  async #run(place: Place, sql: string): Promise<string[]> {
    if (this.#operators.get(place)?.server.socket.destroyed !== false) {
      this.#operators.set(place, await Connection.open(this.#urlOf(place), this.#options))
    }
    return this.#operators.get(place)!.query(sql)
  }

  async #onBoth(sql: string): Promise<void> {
    await Promise.all([this.#run('oracle', sql), this.#run('primary', sql)])
  }

  /** The postmaster signals all its processes before it takes another connection. */
  async #reload(place: Place): Promise<void> {
    await this.#run(place, 'select pg_reload_conf()')
    await (await Connection.open(this.#urlOf(place))).close()
  }

  async #restart(node: 'primary' | 'replica-1'): Promise<void> {
    await this.#setReplay('prompt')
    await this.#operators.get(node)?.close()
    await this.#cluster.restart(node)
    await this.flush()
    await this.#cluster.caughtUp()
  }

  async #setReplay(state: string): Promise<void> {
    if (state === this.#replay) return
    if (this.#replay === 'paused') await this.#cluster.resume(REPLICA)
    if (this.#replay === 'late') await this.#cluster.lag(REPLICA, 0)
    if (state === 'paused') await this.#cluster.pause(REPLICA)
    if (state === 'late') await this.#cluster.lag(REPLICA, LAG_MS)
    this.#replay = state
  }
}

/** Resolves when the proxy takes clients again. */
export function untilServing(url: string): Promise<void> {
  const isServing = () =>
    Connection.open(url).then(
      connection => connection.close().then(() => true),
      () => false,
    )
  return until(isServing, { timeoutMs: PATIENCE_MS, describe: () => 'the proxy took clients again' })
}
