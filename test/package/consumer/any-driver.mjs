// `node any-driver.mjs PRIMARY REPLICA`: beside an old pg, `tidemark/proxy` serves that pg, and Drizzle on postgres.js.
import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { setTimeout as pause } from 'node:timers/promises'
import { eq, sql } from 'drizzle-orm'
import { drizzle as onPg } from 'drizzle-orm/node-postgres'
import { pgTable, text } from 'drizzle-orm/pg-core'
import { drizzle as onPostgresJs } from 'drizzle-orm/postgres-js'
import { prometheus } from 'tidemark/observe'
import { tidemark } from 'tidemark/postgres'
import { startProxy } from 'tidemark/proxy'

const [primary, replica] = process.argv.slice(2)
const photos = pgTable('photos', { caption: text('caption') })
const proxy = await startProxy({ primary, replicas: [replica], guarantee: 'commit-wait' })

for (const orm of [onPostgresJs(proxy.url), onPg(proxy.url)]) {
  for (const deadline = Date.now() + 60_000; ; await pause(100)) {
    const caption = randomUUID()
    await orm.transaction(tx => tx.insert(photos).values({ caption }))
    const rows = await orm.select({ port: sql`inet_server_port()` }).from(photos).where(eq(photos.caption, caption))
    assert.equal(rows.length, 1, 'the read misses the write')
    if (rows[0].port === Number(new URL(replica).port)) break
    assert.ok(Date.now() < deadline, 'the replica serves no read')
  }
  await orm.$client.end()
}

// The parts that do use an old peer name the version that they need.
await assert.rejects(tidemark({ primary, guarantee: 'latest' }), /pg 8\.23\.1.*tidemark\/proxy/)
await assert.rejects(prometheus(proxy.db), /prom-client 15/)
// The proxy stays open: it must not keep the process alive.
