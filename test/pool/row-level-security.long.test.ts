/** The manual's recipes for row-level security. No tenant sees another's rows, and the access mode decides where reads run. */
import { sql as drizzleSql } from 'drizzle-orm'
import { drizzle } from 'drizzle-orm/node-postgres'
import { pgTable, text } from 'drizzle-orm/pg-core'
import { Kysely, PostgresDialect, sql } from 'kysely'
import type pg from 'pg'
import { afterAll, beforeAll, expect, test } from 'vitest'
import type { Cluster } from '../../src/testing/index.ts'
import { openFor, startTenants } from './tenants.ts'

type Read = (tenant: string) => Promise<{ title: string | null }[]>

const notes = pgTable('notes', { tenant: text(), title: text() })

function withDrizzle(pool: pg.Pool): { readOnly: Read; byDefault: Read } {
  const [orm, sql] = [drizzle({ client: pool }), drizzleSql]
  const readOnly: Read = tenant =>
    orm.transaction(
      async tx => {
        await tx.execute(sql`select set_config('app.tenant', ${tenant}, true), set_config('role', 'member', true)`)
        return tx.select().from(notes)
      },
      { accessMode: 'read only' },
    )
  const byDefault: Read = tenant =>
    orm.transaction(async tx => {
      await tx.execute(sql`select set_config('app.tenant', ${tenant}, true), set_config('role', 'member', true)`)
      return tx.select().from(notes)
    })
  return { readOnly, byDefault }
}

function withKysely(pool: pg.Pool): { readOnly: Read; byDefault: Read } {
  const orm = new Kysely<{ notes: { title: string } }>({ dialect: new PostgresDialect({ pool }) })
  const readOnly: Read = tenant =>
    orm
      .transaction()
      .setAccessMode('read only')
      .execute(async tx => {
        await sql`select set_config('app.tenant', ${tenant}, true), set_config('role', 'member', true)`.execute(tx)
        return tx.selectFrom('notes').selectAll().execute()
      })
  const byDefault: Read = tenant =>
    orm.transaction().execute(async tx => {
      await sql`select set_config('app.tenant', ${tenant}, true), set_config('role', 'member', true)`.execute(tx)
      return tx.selectFrom('notes').selectAll().execute()
    })
  return { readOnly, byDefault }
}

let cluster: Cluster
beforeAll(async () => {
  cluster = await startTenants()
}, 120_000)
afterAll(() => cluster?.close())

test.each([
  ['Drizzle', withDrizzle],
  ['Kysely', withKysely],
])(
  '%s',
  async (_, library) => {
    const db = await openFor(cluster, { pool: { max: 3 } })
    const { readOnly, byDefault } = library(db.pool)
    const tenants = Array.from({ length: 20 }, (_, at) => 'ab'[at % 2]!)
    const pages = async (read: Read) => {
      const seen = await Promise.all(tenants.map(tenant => db.session().run(() => read(tenant))))
      expect(seen.map(rows => rows.map(row => row.title))).toEqual(tenants.map(tenant => [`of ${tenant}`]))
    }
    // The primary serves until the setting that the policy names has been compared.
    const warming = db.session()
    await expect.poll(() => warming.query('TABLE notes').then(() => warming.lastOutcome?.node)).toBe('replica-1')
    const { replica = 0, primary = 0 } = db.stats().reads.byRung
    await pages(readOnly)
    expect({ primary: 0, ...db.stats().reads.byRung }).toEqual({ replica: replica + 20, primary })
    await pages(byDefault)
    const byRung = { replica: replica + 20, primary: primary + 20 }
    expect(db.stats().reads).toMatchObject({ byRung, onPrimary: { transaction: 20 } })
  },
  120_000,
)
