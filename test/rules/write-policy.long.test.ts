import { afterEach, expect, test } from 'vitest'
import { appliedOn } from '../../src/index.js'
import { describeRule, type Exception, newId, REPLICA, Table } from './table/index.js'

const except: Exception = ({ path }) => path === 'proxy' && 'the proxy has no write policies'

describeRule('every write gets its write policy', {}, servers => {
  const isOn = async (node: string, id: number) =>
    (await servers.cluster.query(node, `SELECT id FROM notes WHERE id = ${id}`)).length === 1

  afterEach(async () => {
    await servers.cluster.resume(REPLICA)
    await servers.cluster.lag(REPLICA, 0)
  })

  test('a write returns only when the replica has it', async () => {
    await using table = await Table.open(servers, { except, options: { writePolicy: appliedOn('all', { timeoutMs: 60_000 }) } })
    await servers.cluster.lag(REPLICA, 3_000)

    await table.each(async cell => {
      const id = newId()
      await cell.write(`INSERT INTO notes VALUES (${id})`)

      expect(await isOn(REPLICA, id), 'the replica has the write').toBe(true)
    })
  })

  test('a write that the replica does not get in time fails, and stays committed', async () => {
    await using table = await Table.open(servers, { except, options: { writePolicy: appliedOn('all', { timeoutMs: 100 }) } })
    await servers.cluster.pause(REPLICA)

    await table.each(async cell => {
      const id = newId()
      await expect(cell.write(`INSERT INTO notes VALUES (${id})`)).rejects.toThrow('the write is committed')

      expect(await isOn('primary', id), 'the primary has the write').toBe(true)
    })
  })
})
