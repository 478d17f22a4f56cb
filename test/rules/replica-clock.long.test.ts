import { describe, expect, test } from 'vitest'
import { faketimeMissing, restartWithClock } from '../support/fake-clock.ts'
import { statusFindings } from '../support/status-findings.ts'
import { until } from '../support/until.ts'
import { describeRule, newId, REPLICA, Table, withoutReplicaReads } from './table/index.ts'

const schema = (engine: string) => [
  `CREATE TABLE logins (id int PRIMARY KEY, expires_at ${engine === 'mysql' ? 'timestamp(6)' : 'timestamptz'})`,
]

describe.skipIf(faketimeMissing)('', () => {
  describeRule("a read that uses the time needs a replica with the primary's clock", { schema }, servers => {
    test('an ended login stays ended, and the replica serves again when its clock is right', async () => {
      const { cluster } = servers
      using clock = await restartWithClock(cluster, REPLICA, -600)
      await using table = await Table.open(servers, { except: withoutReplicaReads })

      const now = servers.engine === 'mysql' ? 'NOW(6)' : 'clock_timestamp()'
      const id = newId()
      await cluster.query('primary', `INSERT INTO logins VALUES (${id}, ${now})`)
      await cluster.caughtUp()
      const read = `SELECT port, (SELECT count(*) FROM logins WHERE id = ${id} AND expires_at > ${now}) AS valid FROM ${servers.here}`
      const urls = cluster.nodes.map(node => cluster.url(node))

      await table.each(async (cell, together) => {
        // The others tell in advance that they do not use the time.
        if (cell.path !== 'transaction' && cell.path !== 'cursor') await cell.untilOnReplica()
        await until(async () => {
          const rows = await cell.read(read)
          expect([cell.nodeOf(rows), Number(rows[0]!.valid)]).toEqual(['primary', 0])
          return cell.application.log.some(line => line.includes(`the clock of`))
        }, 'the skew is logged')

        await together(async () => {
          expect(await statusFindings(urls, [])).toMatch(/its clock is (10 min|9.*) behind the primary's: synchronize/)
          clock.shift(0)
        })
        await cell.untilOnReplica(read)

        await together(async () => clock.shift(600))
        await until(async () => cell.nodeOf(await cell.read(read)) === 'primary', 'a fast clock serves no more')
      })
    })
  })
})
