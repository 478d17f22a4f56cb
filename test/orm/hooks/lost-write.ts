/** A lost write fails a listener's statement before it reaches a server, which cannot happen with a plain pool. */
import { describe, expect, onTestFinished, test } from 'vitest'
import type { Connection } from '../../../src/orm/attach/contract/orm-engine.ts'
import { inSession, newId, REPLICA, useServers } from '../servers.ts'
import type { HookTable } from './hook-table.ts'
import { knexHooks } from './knex-hooks.ts'
import { sequelizeHooks } from './sequelize-hooks.ts'
import { typeormHooks } from './typeorm-hooks.ts'

const SET_TENANT = "SELECT set_config('app.tenant', $1, false)"
const TENANT = "SELECT current_setting('app.tenant', true) AS tenant"

export function testLostWrite(): void {
  describe('hooks after a failover, on PostgreSQL', () => {
    const servers = useServers('postgres')

    async function open<Orm>(table: HookTable<Orm>) {
      const orm = await table.create()
      onTestFinished(async () => void (await table.close(orm)))
      const db = await table.attach(orm, servers.options({ lostWrites: 'error' }))
      const author = db.session()
      await author.run(() => table.query(orm, `INSERT INTO notes VALUES (${newId()})`))

      const setTenant = (connection: Connection) => void connection.query(SET_TENANT, ['ann'], (error: unknown) => String(error))
      await table.hooks.find(hook => hook.habits && hook.after === 'sets tenant')!.add!(orm, setTenant as never)
      return { db, token: author.token(), read: () => table.query(orm, TENANT) }
    }

    test('a query never runs without the tenant of a listener that only logs its errors', async () => {
      const { cluster } = servers
      await cluster.stop(REPLICA)
      const apps = [await open(knexHooks(servers)), await open(sequelizeHooks(servers)), await open(typeormHooks(servers))]
      await cluster.kill('primary')
      await cluster.start(REPLICA)
      await cluster.promote(REPLICA)

      const results = []
      for (const { db, token, read } of apps) {
        await expect.poll(() => inSession(db, read)).toEqual([{ tenant: 'ann' }])
        results.push(
          await db
            .session(token)
            .run(read)
            .catch(error => error.name),
        )
      }

      expect(results).toEqual(Array(3).fill('LostWriteError'))
    })
  })
}
