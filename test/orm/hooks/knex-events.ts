/** The rows of the table of hooks that only Knex's pool has. */
import { type EventEmitter, once } from 'node:events'
import type { Knex } from 'knex'
import { expect, onTestFinished, test } from 'vitest'
import type { Connection } from '../../../src/orm/attach/contract/orm-engine.ts'
import { inSession, newId, type Servers } from '../servers.ts'
import type { HookTable } from './hook-table.ts'

/** It also limits each login, so it must suffice on a busy machine. */
const ACQUIRE_MS = 3_000

export function testKnexEvents(servers: Servers, table: HookTable<Knex>): void {
  const { sql } = servers

  async function open(isAttached: boolean, config: object) {
    const orm = await table.create(config)
    onTestFinished(() => orm.destroy())
    const db = isAttached ? await table.attach(orm, servers.options()) : undefined
    return { orm, request: <T>(work: () => PromiseLike<T>) => (db ? inSession(db, work) : work()) }
  }

  /** For each `acquireFail`, whether it has an error, and the id of an `acquireRequest` that has not failed before. */
  async function failsOfFullPool(isAttached: boolean): Promise<boolean[]> {
    const { orm, request } = await open(isAttached, { pool: { min: 0, max: 2 }, acquireConnectionTimeout: ACQUIRE_MS })
    const requested = new Set<number>()
    const fails: boolean[] = []
    orm.client.pool.on('acquireRequest', (id: number) => requested.add(id))
    orm.client.pool.on('acquireFail', (id: number, error: unknown) => fails.push(requested.delete(id) && error instanceof Error))

    await expect(request(() => orm('missing'))).rejects.toThrow('missing')
    const transactions = [await orm.transaction(), await orm.transaction()]
    await Promise.allSettled([
      orm('here'),
      request(() => orm('notes').insert({ id: newId() })),
      request(() => orm.raw(`/* tidemark: primary */ ${sql.noon}`)),
      request(() => orm.transaction(async () => {}, { isolationLevel: 'read committed' })),
      request(() => once(orm('here').forUpdate().stream(), 'data')),
    ])

    for (const transaction of transactions) await transaction.rollback()
    return fails
  }

  test('acquireFail comes once for each timeout, and never for an SQL error', async () => {
    const [plain, attached] = await Promise.all([failsOfFullPool(false), failsOfFullPool(true)])

    expect(plain).toEqual(Array(5).fill(true))
    expect(attached).toEqual(plain)
  })

  test.for(['plain', 'attached'])('a reset neither repeats, drops nor doubles the handlers of createSuccess: %s', async kind => {
    const { orm } = await open(kind === 'attached', { pool: { min: 1, max: 1 } })
    const seen: EventEmitter[] = []
    const heard: string[] = []
    orm.client.pool.on('createSuccess', (_: number, connection: EventEmitter & { config?: object }) => {
      connection.on('error', () => {}).on('probe', () => heard.push('unused'))
      void connection.config
      seen.push(connection)
    })
    orm.client.pool.on('createSuccess', (_: number, connection: EventEmitter & Connection) => {
      connection.on('probe', () => heard.push('used'))
      connection.query(sql.setZone, () => {})
    })

    for (let round = 0; round < 3; round++) await orm.raw(sql.leaveState)
    await orm('here')
    for (const connection of seen) connection.emit('probe')

    expect(heard.toSorted()).toEqual(['unused', 'used'])
  })
}
