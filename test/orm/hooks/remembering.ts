/** Hooks that save a round trip: they remember each connection's tenant by its id, and set only a different one. */
import { expect, onTestFinished, test } from 'vitest'
import type { Connection } from '../../../src/orm/attach/contract/orm-engine.ts'
import type { Servers } from '../servers.ts'
import type { HookTable } from './hook-table.ts'

export function testRemembering<Orm>(servers: Servers, table: HookTable<Orm>): void {
  const { sql } = servers
  const hooks = table.hooks.filter(({ name, after }) => after === 'sets tenant' && /acquire|getConnection/i.test(name))

  test.for(hooks.map(hook => [hook.name, hook] as const))('%s keeps its setting across resets', async ([, hook]) => {
    const tenants = new Set<unknown>()
    const setOnce = async (connection: Connection) => {
      const id = Reflect.get(connection, servers.engine === 'postgres' ? 'processID' : 'threadId')
      if (tenants.has(id)) return
      tenants.add(id)
      await new Promise(resolve => connection.query(sql.setZone, resolve))
    }

    const orm = await table.create(hook.config?.(setOnce))
    onTestFinished(async () => void (await table.close(orm)))
    // Without a session, a client has its connection from the checkout on.
    await table.attach(orm, servers.options({ guarantee: 'read-your-writes' }))
    await hook.add?.(orm, setOnce)

    for (let round = 0; round < 6; round++) {
      expect(await table.query(orm, sql.noon)).toEqual([{ node: 'primary', noon: '20' }])
      await table.query(orm, sql.leaveState)
    }
  })
}
