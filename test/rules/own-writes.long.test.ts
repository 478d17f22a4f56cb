import { expect, test } from 'vitest'
import { describeRule, newId, REPLICA, Table, withoutReplicaReads } from './table/index.ts'

describeRule('an author reads their own write', {}, servers => {
  test('from the primary while the replica lacks it, and from the replica afterwards', async () => {
    await using table = await Table.open(servers, { except: withoutReplicaReads })

    await table.each(async (cell, together) => {
      const id = newId()
      const read = `SELECT port FROM ${servers.here}, notes WHERE id = ${id}`
      await cell.untilOnReplica()
      await together(() => servers.cluster.pause(REPLICA))

      await cell.write(`INSERT INTO notes VALUES (${id})`)
      expect(cell.nodeOf(await cell.read(read))).toBe('primary')
      await together(() => servers.cluster.resume(REPLICA))

      await cell.untilOnReplica(read)
      expect(cell.nodeOf(await cell.read(read))).toBeDefined()
    })
  })
})
