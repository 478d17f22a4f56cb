import { afterAll, beforeAll, expect, test } from 'vitest'
import { defineRung } from '../../src/core/routing/ladder.ts'
import { appliedOn, primary } from '../../src/index.ts'
import { SYNC } from '../../src/proxy/wire/index.ts'
import { extended, RawClient } from '../proxy/raw-client.ts'
import { whilePaused } from '../support/replicas.ts'
import { CollectedLog, type Line } from '../support/statement-log.ts'
import { until } from '../support/until.ts'
import { type Caller, type Cell, describeRule, newId, REPLICA, Table, withoutReplicaReads } from './table/index.ts'
import { sendersOf } from './table/senders.ts'

/** `wait()` would skip a replica that is paused. */
const ALWAYS_WAITS = defineRung({ name: 'wait', fenced: true, step: () => ({ kind: 'wait', budgetMs: 20 }) })

/** Values are removed from the log, so a statement is found by an alias. */
const newAlias = () => `alias_${newId()}`

describeRule('the statement log has one line for each statement', {}, servers => {
  let log: CollectedLog
  let table: Table

  beforeAll(async () => {
    log = new CollectedLog()
    table = await Table.open(servers)
  })

  afterAll(async () => {
    log[Symbol.dispose]()
    await table?.[Symbol.asyncDispose]()
  })

  const insert = (alias: string) => `INSERT INTO notes SELECT ${newId()} AS ${alias}`
  const cellOf = (path: Cell['path'], mode: Cell['mode']) => table.cells.find(cell => cell.path === path && cell.mode === mode)!

  /** The proxy names its servers by their addresses. */
  const nodeIn = ({ server }: Line) => servers.nodeAt(server.split(':')[1]) ?? server

  /** Reads, and compares the line with the port that the server itself has returned. */
  async function checkedRead(read: Caller['read']): Promise<Line> {
    const alias = newAlias()
    const rows = await read(`SELECT port, 'private' AS ${alias} FROM ${servers.here}`)
    const line = await log.lineWith(alias)

    expect(nodeIn(line)).toBe(servers.nodeAt(rows[0]?.port))
    expect(line.server).toMatch(nodeIn(line) === REPLICA ? /^replica/ : /^primary/)
    expect(line.text).not.toContain('private')
    return line
  }

  const untilOnReplica = (read: Caller['read']) =>
    until(async () => nodeIn(await checkedRead(read)) === REPLICA, 'a replica has served')

  test('with the server that has answered, before and after a write', async () => {
    await table.each(async cell => {
      await cell.untilOnReplica()
      await untilOnReplica(sql => cell.read(sql))
    }, withoutReplicaReads)

    await whilePaused(servers.cluster, () =>
      table.each(async cell => {
        const alias = newAlias()
        await cell.write(insert(alias))
        const write = await log.lineWith(alias)
        const read = await checkedRead(sql => cell.read(sql))

        expect([nodeIn(write), nodeIn(read)]).toEqual(['primary', 'primary'])
        expect(read.notes).toMatch(/^(?!waited|failed)[a-z]/)
        if (cell.mode !== 'commit wait') expect(write.notes).toBe('')

        const origins = cell.mode === 'outside a session' ? /^-,-$/ : /^POST \/,GET \/$/
        expect([write.origin, read.origin].join()).toMatch(cell.path === 'proxy' ? /^pid \d+,pid \d+$/ : origins)
      }),
    )
    expect(log.printed.join('\n')).not.toMatch(/tidemark\.token = '[^']/)
  })

  test('through Drizzle and Kysely', async () => {
    for (const { db, open } of sendersOf(cellOf('pool.query', 'sessions'), servers.engine)) {
      const { read } = await open()
      await untilOnReplica(sql => db.session().run(() => read(sql)))
      expect(await checkedRead(read)).toMatchObject({ server: 'primary' })
    }
  })

  test('also if it fails, and although the primary retries it', async () => {
    await table.each(async cell => {
      const alias = newAlias()
      await expect(cell.read(`SELECT ${alias} FROM notes`)).rejects.toThrow()

      const line = await log.lineWith(alias)
      expect(line.notes).toMatch(/failed$/)
      expect(servers.cluster.nodes).toContain(nodeIn(line))
    })
  })

  test('with the wait of a write policy, and that of a read', async () => {
    const writePolicy = appliedOn('all', { timeoutMs: 20, onTimeout: 'return' })
    const ladder = [ALWAYS_WAITS, primary()]

    await whilePaused(servers.cluster, async () => {
      for (const path of ['pool.query', 'client', 'cursor'] as const) {
        const cell = cellOf(path, 'sessions')
        const { db } = cell.application
        const alias = newAlias()
        await cell.request(({ write }) => db.withOptions({ writePolicy }, () => write(insert(alias))))
        expect((await log.lineWith(alias)).notes, path).toMatch(/^waited \d+\.\d ms$/)

        const read = (sql: string) => cell.request(caller => db.withOptions({ ladder }, () => caller.read(sql)))
        await expect.poll(async () => (await checkedRead(read)).notes, { message: path }).toMatch(/^behind, waited \d+\.\d ms$/)
      }
    })
  })

  test("and none for Tidemark's own, when a transaction moves", async () => {
    const { db } = cellOf('session.query', 'sessions').application
    const read = `SELECT port FROM ${servers.here}`
    const readOnPrimary = `/* tidemark: primary */ ${read}`

    await until(async () => {
      log.printed.length = 0
      await db.session(undefined, { quiet: true }).query(read)
      await db.session().transaction(tx => tx.query(readOnPrimary), { readOnly: true })
      return log.lines[0]?.server === REPLICA
    }, 'the transaction has begun on a replica')

    expect(log.lines.slice(1)).toMatchObject([
      { server: 'primary', notes: 'requested', text: expect.stringContaining('SELECT port') },
      { server: 'primary', notes: '', text: 'COMMIT' },
    ])
  })

  if (servers.kind !== 'PostgreSQL') return

  test('in a pipeline through the proxy, where an error skips the rest of its request', async () => {
    const client = await RawClient.open(cellOf('proxy', 'latest').application.url!)
    const statements = [insert('before_error'), 'SELECT no_column FROM notes', insert('skipped')]
    client.send(...statements.flatMap(sql => extended(sql)), SYNC, ...extended(insert('next_request')), SYNC)
    await client.until('Z', 2)

    const lines = await Promise.all(['before_error', 'no_column', 'skipped', 'next_request'].map(word => log.lineWith(word)))
    expect(lines.map(nodeIn)).toEqual(['primary', 'primary', '-', 'primary'])
    expect(lines.map(({ notes }) => notes.endsWith('failed'))).toEqual([false, true, true, false])
  })

  test("with the proxy's own answers and its commit wait, and without tokens", async () => {
    const cell = cellOf('proxy', 'commit wait')
    await cell.untilOnReplica()
    const client = await RawClient.open(cell.application.url!)
    const transaction = async () => {
      log.printed.length = 0
      for (const sql of ['BEGIN', insert('held'), 'COMMIT']) await client.query(sql)
      return log.lines.map(line => `${nodeIn(line)} ${line.notes.split(' ')[0]}`.trim())
    }
    await expect.poll(transaction).toEqual(['-', 'primary', 'primary waited'])

    log.printed.length = 0
    for (const token of ["'private'", '"private"', 'private']) await client.query(`SET tidemark.token = ${token}`)
    for (const value of ['"private"', 'private']) await client.query(`SET app.key = ${value}`)
    expect(log.printed).toEqual(Array(5).fill(expect.not.stringContaining('private')))
  })

  test('when the proxy loses its connection to the primary', async () => {
    const client = await RawClient.open(cellOf('proxy', 'latest').application.url!)
    await client.query('SELECT pg_terminate_backend(pg_backend_pid())')

    const line = await log.lineWith('pg_terminate_backend')
    expect([nodeIn(line), line.notes]).toEqual(['primary', expect.stringMatching(/failed$/)])
  })
})
