/** Gets a client's reads onto the proxy's fast path. The cluster has one replica, and a table `one` with one row. */
import { expect, test } from 'vitest'
import type { RunningProxy } from '../../src/proxy/open-proxy.ts'
import { query } from '../../src/proxy/wire/index.ts'
import type { Cluster } from '../../src/testing/index.ts'
import type { RawClient } from './raw-client.ts'

export class FastPath {
  readonly cluster: Cluster
  readonly proxy: RunningProxy
  readonly client: RawClient

  constructor(cluster: Cluster, proxy: RunningProxy, client: RawClient) {
    this.cluster = cluster
    this.proxy = proxy
    this.client = client
  }

  /**
   * Repeats `read` until it has taken the fast path. The first read of a text never does, nor one after a stall of the
   * machine. An error in any round fails the test.
   */
  async take<T>(read: () => Promise<T>, before?: () => Promise<unknown>): Promise<T> {
    for (;;) {
      await before?.()
      const { reads } = this.proxy.fastPath
      const result = await read()
      if (this.proxy.fastPath.reads > reads) return result
    }
  }

  value(text: string): Promise<string | undefined> {
    return this.take(() => this.client.value(text))
  }

  answerTo(...request: readonly Buffer[]): Promise<string[]> {
    return this.take(() => {
      this.client.send(...request)
      return this.client.until()
    })
  }

  /** Sends `textOf(size)`, and calls `disturb` when the replica waits for `event`. Resolves to the answer. */
  disturbed(textOf: (size: number) => string, size: number, event: string, disturb: (pid: number) => Promise<unknown>) {
    const text = `select pid from pg_stat_activity where wait_event = '${event}' and query like '% from one%'`
    const waiting = () => this.cluster.query<{ pid: number }>('replica-1', text)
    const read = async () => {
      let pid: number | undefined
      this.client.send(query(textOf(size)))
      await expect.poll(async () => (pid = (await waiting())[0]?.pid)).toBeDefined()
      await disturb(pid!)
      return this.client.until()
    }
    // A text with other numbers is the same text to the proxy.
    return this.take(read, () => this.value(textOf(0)))
  }

  async terminate(pid: number): Promise<void> {
    await this.cluster.query('replica-1', `select pg_terminate_backend(${pid})`)
  }

  /** Sleeps only on the replica. */
  readonly sleep = (seconds: number) =>
    `select pg_sleep(${seconds} * (inet_server_port() = ${new URL(this.cluster.url('replica-1')).port})::int) from one`
}

/** 40 MB are more than the sockets on the way can hold. */
const ROWS = 4_000
const rows = (count: number) => `select n, repeat('x', 10000) from one, generate_series(1, ${count}) n`
const numbersIn = (lines: readonly string[]) =>
  lines.filter(line => line[0] === 'D').map(line => Number.parseInt(line.slice(2), 10))
const upTo = (length: number) => Array.from({ length }, (_, at) => at + 1)

export function testFailuresOnFastPath(open: () => Promise<FastPath>): void {
  test('on the fast path, a slow reader holds the replica back, and gets each row once', async () => {
    const way = await open()
    expect(numbersIn(await way.disturbed(rows, ROWS, 'ClientWrite', async () => {}))).toEqual(upTo(ROWS))
    expect(await way.client.last()).toBe('replica')
  })

  test('on the fast path, a cancelled read runs nowhere else', async () => {
    const way = await open()
    const answer = await way.disturbed(way.sleep, 600, 'PgSleep', () => way.client.server.cancel())
    expect(answer.slice(-2)).toEqual(['E ERROR 57014', 'Z I'])
    expect(await way.client.last()).toBe('replica')
  })

  test('on the fast path, the primary takes over from a lost replica', async () => {
    const way = await open()
    const answer = await way.disturbed(way.sleep, 600, 'PgSleep', pid => way.terminate(pid))
    expect(answer.map(line => line[0]).join('')).toBe('TDCZ')
    expect(await way.client.last()).toBe('primary')
    expect(await way.value('table one')).toBe('1')
  })

  test('on the fast path, a replica that is lost after the first rows fails only that read', async () => {
    const way = await open()
    const answer = await way.disturbed(rows, 10 * ROWS, 'ClientWrite', async pid => {
      await way.client.until('T')
      await way.terminate(pid)
    })
    expect(answer.slice(-2)).toEqual(['E ERROR 40001', 'Z I'])
    expect(numbersIn(answer)).toEqual(upTo(answer.length - 2))
    expect(await way.value('table one')).toBe('1')
  })
}
