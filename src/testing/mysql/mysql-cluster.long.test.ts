import { existsSync } from 'node:fs'
import { dirname } from 'node:path'
import mysql from 'mysql2/promise'
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { describeEachFlavor, MYSQL_START_MS } from '../../../test/support/mysql-flavors.ts'
import { type Cluster, startMysqlCluster } from '../index.ts'
import { allProcesses, commandLine } from '../process-info.ts'

const HOUR_MS = 3_600_000

test('wrong options and a missing program have a clear error', async () => {
  await expect(startMysqlCluster({ flavor: 'percona' as never })).rejects.toThrow('flavor')
  await expect(startMysqlCluster({ settings: { bind_address: '*' } })).rejects.toThrow('Leave it out')
  await expect(startMysqlCluster({ settings: { 'bind-address': '*' } })).rejects.toThrow('not the name of a server variable')
  vi.stubEnv('TIDEMARK_MYSQL_BIN', import.meta.dirname)
  await expect(startMysqlCluster()).rejects.toThrow('Install the MySQL server, or set TIDEMARK_MYSQL_BIN')
  vi.unstubAllEnvs()
})

describeEachFlavor('a test cluster', flavor => {
  let cluster: Cluster
  let lastId = 0
  const ids = async (node: string) => (await cluster.query<{ id: number }>(node, 'SELECT id FROM notes')).map(row => row.id)
  const write = async () => {
    await cluster.query(cluster.primary, 'INSERT INTO notes VALUES (?)', [++lastId])
    return lastId
  }

  beforeAll(async () => {
    const options = { flavor, apply: 'parallel', password: `it's a \\ %/@;`, settings: { max_connections: '77' } } as const
    cluster = await startMysqlCluster(options)
    await cluster.query('primary', 'CREATE TABLE notes (id int PRIMARY KEY)')
    await cluster.caughtUp()
  }, MYSQL_START_MS)

  afterAll(() => cluster?.close())

  test('each start of a server has a start time of its own, also in a test with a fixed date', async () => {
    vi.setSystemTime('2020-01-01')
    onTestFinished(() => void vi.useRealTimers())
    const times = new Set()
    for (let i = 0; i < 3; i++) {
      await cluster.stop('replica-2')
      await cluster.start('replica-2')
      times.add((await cluster.query<{ time: number }>('replica-2', 'SELECT UUID_SHORT() >> 24 AS time'))[0]!.time)
    }
    expect(times.size).toBe(3)
  })

  test('replicates, and is reached on loopback with its password only', async () => {
    const id = await write()
    await cluster.caughtUp()
    for (const node of cluster.nodes) {
      const client = await mysql.createConnection(cluster.url(node))
      const [rows] = await client.query(
        'SELECT id, @@max_connections AS most, @@bind_address AS host, @@read_only AS ro FROM notes',
      )
      await client.end()
      expect(rows).toEqual([{ id, most: 77, host: '127.0.0.1', ro: node === 'primary' ? 0 : 1 }])
    }
    const stranger = Object.assign(new URL(cluster.url('primary')), { password: '' })
    await expect(mysql.createConnection(stranger.href)).rejects.toMatchObject({ code: 'ER_ACCESS_DENIED_ERROR' })
  })

  test.each([
    ['lag', () => cluster.lag('replica-1', HOUR_MS), () => cluster.lag('replica-1', 0)],
    ['pause', () => cluster.pause('replica-1'), () => cluster.resume('replica-1')],
    ['pauseReceiver', () => cluster.pauseReceiver('replica-1'), () => cluster.resumeReceiver('replica-1')],
  ])('%s holds a write back until it is ended', async (_, hold, release) => {
    await hold()
    const id = await write()
    await cluster.caughtUp('replica-2')
    await expect(cluster.caughtUp('replica-1', { timeoutMs: 500 })).rejects.toThrow()
    expect(await ids('replica-1')).not.toContain(id)
    await release()
    await cluster.caughtUp('replica-1')
    expect(await ids('replica-1')).toContain(id)
  })

  test('a killed replica comes back read-only and with its lag', async () => {
    await cluster.lag('replica-1', HOUR_MS)
    await cluster.kill('replica-1')
    const id = await write()
    await cluster.start('replica-1')
    expect(await cluster.query('replica-1', 'SELECT @@read_only AS ro')).toEqual([{ ro: 1 }])
    expect(await ids('replica-1')).not.toContain(id)
    await cluster.lag('replica-1', 0)
    await cluster.caughtUp()
    expect(await ids('replica-1')).toContain(id)
  })

  test('a promotion keeps what the replica has received, and the others can follow', async () => {
    await cluster.pause('replica-1')
    const kept = await write()
    const position = flavor === 'mysql' ? '@@gtid_executed' : '@@gtid_binlog_pos'
    const [{ logged } = { logged: '' }] = await cluster.query<{ logged: string }>('primary', `SELECT ${position} AS logged`)
    const received = async () => {
      const [status] = await cluster.query<Record<string, string>>('replica-1', 'SHOW REPLICA STATUS')
      return (status!.Retrieved_Gtid_Set ?? status!.Gtid_IO_Pos)!.split(/[-:]/).at(-1)
    }
    await expect.poll(received).toBe(logged.split(/[-:]/).at(-1))
    await cluster.lag('replica-2', 1)
    await cluster.kill('primary')
    await cluster.promote('replica-1', { repoint: false })
    const after = await write()
    await cluster.follow('replica-2')
    await cluster.start('primary')
    expect(await cluster.query('primary', 'SELECT @@read_only AS ro')).toEqual([{ ro: 0 }])
    await cluster.follow('primary')
    await cluster.caughtUp()
    for (const node of cluster.nodes) expect(await ids(node)).toEqual(expect.arrayContaining([kept, after]))
    expect([cluster.primary, cluster.replicas]).toEqual(['replica-1', ['replica-2', 'primary']])
  })

  test('a node that rejoins a busy primary has exactly its rows', async () => {
    await cluster.pauseReceiver('primary')
    await write()
    await cluster.kill('replica-1')
    await cluster.kill('replica-2')
    await cluster.promote('primary')
    const client = await mysql.createConnection(cluster.url('primary'))
    let writing = true
    const writer = (async () => {
      while (writing) await client.query('INSERT INTO notes VALUES (?)', [++lastId])
      await client.end()
    })()
    await cluster.rejoin('replica-1').finally(() => {
      writing = false
    })
    await writer
    await cluster.caughtUp()
    expect(await ids('replica-1')).toEqual(await ids('primary'))
  })

  test(
    'a replica that has received half a transaction can be paused, pointed elsewhere and promoted',
    async () => {
      const own = await startMysqlCluster({ flavor, replicas: 2 })
      onTestFinished(() => own.close())
      await own.query('primary', 'CREATE TABLE pages (body longtext)')
      await own.caughtUp()
      for (const node of own.replicas) {
        await own.pauseReceiver(node)
        await own.query(node, `SET GLOBAL ${flavor === 'mysql' ? 'replica' : 'slave'}_max_allowed_packet = 65536`)
        await own.resumeReceiver(node)
      }
      // Each row is an event of its own. The second one is too large, so the receivers stop after the first.
      await own.query('primary', "INSERT INTO pages VALUES (REPEAT('a', 20000)), (REPEAT('b', 200000))")
      const errorOf = async (node: string) =>
        (await own.query<{ Last_IO_Errno: number }>(node, 'SHOW REPLICA STATUS'))[0]!.Last_IO_Errno
      for (const node of own.replicas) await expect.poll(() => errorOf(node)).not.toBe(0)
      await own.kill('primary')
      await own.pause('replica-2')
      await own.promote('replica-1')
      await own.resume('replica-2')
      await own.query('replica-1', "INSERT INTO pages VALUES ('whole')")
      await own.caughtUp()
      expect(await own.query('replica-2', 'SELECT body FROM pages')).toEqual([{ body: 'whole' }])
    },
    MYSQL_START_MS,
  )

  test('close removes all processes and files, also of a frozen node', async () => {
    const [row] = await cluster.query<{ data: string }>('primary', 'SELECT @@datadir AS data')
    const directory = dirname(row!.data)
    const processes = () => allProcesses().filter(pid => commandLine(pid).includes(directory))
    expect(processes()).toHaveLength(2)
    await cluster.freeze('replica-1')
    await cluster.close()
    expect([processes(), existsSync(directory)]).toEqual([[], false])
  })
})
