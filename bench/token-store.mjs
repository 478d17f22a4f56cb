/**
 * Measures what `postgresTokenStore()` costs requests of known users. Each request is a session with the user's token and one small
 * read. One in ten writes first. The variants take turns.
 *
 *     npm run --silent build && node bench/token-store.mjs [clients at once] [directory of another build]
 */
import { pathToFileURL } from 'node:url'
import { postgresTokenStore, tidemark } from '../dist/engines/postgres/index.js'
import { startCluster } from '../dist/testing/index.js'
import { count, table } from './markdown.mjs'

const CLIENTS = Number(process.argv[2] ?? 16)
const ROUNDS = 10
const SLICE_MS = 1_200
const USERS_EACH = 50

const cluster = await startCluster({ replicas: 2 })
await cluster.query('primary', 'CREATE TABLE notes (author text, n int)')
await cluster.query('primary', 'CREATE INDEX ON notes (author)')
await cluster.caughtUp()
const config = {
  nodes: cluster.nodes.map(name => ({ name, url: cluster.url(name) })),
  secret: 'a secret that only this benchmark knows',
  logger: { warn() {} },
}
const variants = [
  { name: 'no store', db: await tidemark(config) },
  { name: 'store', db: await tidemark({ ...config, store: postgresTokenStore({ table: 'ours' }) }) },
]
if (process.argv[3] !== undefined) {
  const other = await import(new URL('dist/engines/postgres/index.js', pathToFileURL(`${process.argv[3]}/`)))
  const store = other.postgresTokenStore({ table: 'others' })
  variants.push({ name: 'no store, other build', db: await other.tidemark(config) })
  variants.push({ name: 'store, other build', db: await other.tidemark({ ...config, store }) })
}
for (const variant of variants) Object.assign(variant, { tokens: new Map(), times: [], rates: [] })

async function request({ name, db, tokens }, user, writes) {
  const session = db.session(tokens.get(user), { user: `${name} ${user}` })
  if (writes) await session.query('INSERT INTO notes VALUES ($1, $2)', [user, 1])
  await session.query('SELECT n FROM notes WHERE author = $1 LIMIT 3', [user])
  if (session.changed) tokens.set(user, session.token())
}

async function play(variant, counts) {
  const times = []
  const until = performance.now() + SLICE_MS
  const client = async (_, id) => {
    for (let i = 0; performance.now() < until; i++) {
      const begun = performance.now()
      await request(variant, `${id} ${i % USERS_EACH}`, (i + id) % 10 === 0)
      times.push(performance.now() - begun)
    }
  }
  await Promise.all(Array.from({ length: CLIENTS }, client))
  if (!counts) return
  variant.times.push(...times)
  variant.rates.push((times.length / SLICE_MS) * 1_000)
}

for (let round = -2; round < ROUNDS; round++) {
  for (let i = 0; i < variants.length; i++) await play(variants[(i + round + 2) % variants.length], round >= 0)
}

const quantile = (values, share) => values.toSorted((a, b) => a - b)[Math.floor(values.length * share)]
const rows = variants.map(({ name, times, rates }) => [
  name,
  count(quantile(rates, 0.5)),
  ...[0.5, 0.99].map(share => `${quantile(times, share).toFixed(1)} ms`),
])
console.log(table([`${CLIENTS} clients`, 'Requests a second', 'p50', 'p99'], rows))
await Promise.all(variants.map(({ db }) => db.close()))
await cluster.close()
