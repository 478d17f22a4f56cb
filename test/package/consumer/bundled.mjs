// Bundled by `bundle.mjs`, and run with the URLs of a primary and its replicas.
import assert from 'node:assert/strict'
import { dashboard } from 'tidemark/dashboard'
import { prometheus } from 'tidemark/observe'
import { Tidemark, tidemark } from 'tidemark/postgres'
import { startProxy } from 'tidemark/proxy'

const config = { nodes: process.argv.slice(2), guarantee: 'read-your-writes', secret: 'of this check only', waitForCatalog: true }

async function rungOfRead(db) {
  const session = db.session()
  const { rows } = await session.query('select 1 as one')
  assert.deepEqual(rows, [{ one: 1 }])
  return session.lastOutcome.rung
}

async function run(db) {
  // Only what was parsed goes to a replica. On a busy machine, the replica's first answer may come after the start.
  const deadline = Date.now() + 30_000
  while ((await rungOfRead(db)) !== 'replica') assert.ok(Date.now() < deadline, 'the replica serves no read')
  const page = await dashboard(db)(new Request('http://localhost/uplot.js'))
  assert.match(await page.text(), /uPlot/)
  await assert.rejects(prometheus(db), { name: 'MissingPeerError', peer: 'prom-client' })
  await db.close()
}

async function main() {
  await run(await tidemark(config))
  const db = Tidemark.open(config)
  await db.ready
  await run(db)
  const [primary, ...replicas] = config.nodes
  const proxy = await startProxy({ primary, replicas })
  assert.equal(proxy.db.status()[0].role, 'primary')
  await proxy.close()
}

main().catch(error => {
  console.error(error)
  process.exitCode = 1
})
