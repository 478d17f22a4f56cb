/** With the default guarantee, a costly read waits for a replica that lags by much less than the read takes. */
import { expect, test } from 'vitest'
import { until } from '../support/until.ts'
import { describeRule, newId, REPLICA, Table } from './table/index.ts'

const LAG_MS = 150
const REPORT_SECONDS = 1

describeRule('a costly read waits for a replica', {}, servers => {
  test('and sees the write before it', async () => {
    await using table = await Table.open(servers, {
      except({ mode, path }) {
        if (mode !== 'latest') return 'only this mode waits by cost'
        return (path === 'transaction' || path === 'cursor') && "its server is chosen before the statement's cost is known"
      },
    })
    await servers.cluster.lag(REPLICA, LAG_MS)
    const pause = `${servers.engine === 'mysql' ? 'SLEEP' : 'pg_sleep'}(${REPORT_SECONDS})`

    // The real lag depends on the machine. `test/core/costly-reads.test.ts` has the exact rules, in virtual time.
    await table.each(async cell => {
      async function isReportOnReplica(): Promise<boolean> {
        const id = newId()
        await cell.write(`INSERT INTO notes VALUES (${id})`)
        const rows = await cell.read(`SELECT port, ${pause} AS pause FROM ${servers.here} JOIN notes ON notes.id = ${id}`)

        expect(rows).toHaveLength(1)
        return cell.nodeOf(rows) === REPLICA
      }
      await until(isReportOnReplica, `the replica serves a report of ${cell.name}`)
    })
  })
})
