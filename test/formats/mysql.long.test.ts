/** What earlier releases have left in a MySQL or MariaDB database. */
import { afterAll, beforeAll, expect, test } from 'vitest'
import { OperatorLog } from '../../src/core/events/operator-log.ts'
import { systemClock } from '../../src/core/time/clock.ts'
import { canaryTable } from '../../src/engines/mysql/tables/canary-table.ts'
import { markTable } from '../../src/engines/mysql/tables/mark-table.ts'
import { mysqlTokenStore, REIGN } from '../../src/engines/mysql/tables/mysql-token-store.ts'
import { markRow } from '../../src/engines/sql/tables/mark-row.ts'
import type { PrimaryQuery } from '../../src/engines/sql/tables/table-token-store.ts'
import { type Cluster, startMysqlCluster } from '../../src/testing/index.ts'
import { describeEachFlavor, MYSQL_START_MS } from '../support/mysql-flavors.ts'
import { at, stored } from './stored.ts'

/** Rows count only during the term of the primary that wrote them. The dumps give it this name. */
const TERM = 'first term'

describeEachFlavor('tables of earlier releases', flavor => {
  let cluster: Cluster

  const query: PrimaryQuery = async (text, values) => {
    const bound = values.map(value => (value === REIGN ? TERM : value))
    const rows = await cluster.query<Record<string, unknown>>('primary', text, bound)
    return { rows: Array.isArray(rows) ? rows : [] }
  }

  beforeAll(async () => {
    cluster = await startMysqlCluster({ flavor, replicas: 0 })
    const dump = stored('mysql-tables-2bd69e7.sql') + stored('mysql-mark-d6ced1e.sql')
    for (const statement of dump.trim().split('\n')) await query(statement, [])
  }, MYSQL_START_MS)
  afterAll(() => cluster?.close())

  test("2bd69e7: the token store's tables are read and written", async () => {
    const store = mysqlTokenStore()(query)
    expect(await store.get('ann')).toEqual(at(100n))

    await store.raise('ann', at(200n))
    expect(await store.get('ann')).toEqual(at(200n))
  })

  test("2bd69e7: the canary's table is read and written", async () => {
    const canary = canaryTable('tidemark_canary')
    const read = async () => canary.numberIn([(await query(canary.read, ['web-1'])).rows])
    expect(await read()).toBe(7)

    await query(canary.write, ['web-1', 8])
    expect(await read()).toBe(8)
  })

  test("d6ced1e: the store's mark is read and written", async () => {
    const mark = markRow(markTable(query), systemClock, new OperatorLog(undefined, undefined))
    expect(await mark.read()).toMatchObject({ writer: 'process 7 on web-1', floor: at(100n) })

    await mark.set('a new process')
    expect(await mark.read()).toMatchObject({ writer: 'a new process', floor: undefined })
  })
})
