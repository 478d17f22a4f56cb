import { expect, test } from 'vitest'
import { holdCommits, showOnReplicaOnly } from '../support/held-commits.ts'
import { describeRule, type Exception, newId, Table } from './table/index.ts'

const doesNotAskPrimary: Exception = ({ mode }) =>
  (mode === 'sessions' || mode === 'outside a session') && 'read-your-writes is chosen to do without the primary'

describeRule('a replica shows no commit that the primary still holds', {}, servers => {
  test('a held row is hidden on every path, and replicas serve before and afterwards', async () => {
    const { cluster } = servers
    const flavor = servers.engine === 'mysql' ? 'mysql' : 'postgres'
    await holdCommits(cluster, flavor)
    await using table = await Table.open(servers, { except: doesNotAskPrimary })

    const id = newId()
    const read = `SELECT port, (SELECT count(*) FROM notes WHERE id = ${id}) AS found FROM ${servers.here}`
    let release: () => Promise<void>

    await table.each(async (cell, together) => {
      // MySQL's default isolation level keeps a transaction on the primary.
      const isOffloaded = cell.path !== 'cursor' && !(cell.path === 'transaction' && flavor === 'mysql')
      if (isOffloaded) await cell.untilOnReplica(read)

      await together(async () => {
        release = await showOnReplicaOnly(cluster, flavor, id)
      })
      for (let round = 0; round < 3; round++) expect(Number((await cell.read(read))[0]!.found)).toBe(0)

      await together(() => release())
      if (isOffloaded) await cell.untilOnReplica(read)
      expect(Number((await cell.read(read))[0]!.found)).toBe(1)
    })
  })
})
