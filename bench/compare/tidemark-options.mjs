// Tidemark as an ORM uses it, on `db.pool`. Then each preset, with the row as the scope of each read and write.

import { PRESET_NAMES } from '../../dist/core/routing/presets.js'
import { tidemark } from '../../dist/engines/postgres/index.js'
import { readYourWrites } from '../../dist/http/node.js'
import { fastest } from '../../dist/index.js'
import { POOL, READ, WORKLOAD, WRITE } from './statements.mjs'

const SECRET = 'a secret of the comparison only'
/** The `node` in the outcome of a read that the session cache served. */
const SESSION_CACHE = 'session-cache'
const USES_KEYS = new Set(['write-through-cache'])

export const tidemarkSessions = {
  name: 'Tidemark sessions',
  why: 'db.pool behind the middleware for node:http, token by cookie, with the settings of the production checklist',
  async open({ primary, replicas, workload = WORKLOAD }) {
    const db = await tidemark({
      nodes: [primary, ...replicas],
      secret: SECRET,
      pool: workload.pool,
      ladder: [fastest({ turnMs: 2_000 })],
      logger: { warn: console.error },
    })
    return { ...onPool(db, workload), middleware: readYourWrites(db) }
  },
}

export const tidemarkLatest = {
  name: 'Tidemark latest',
  why: "db.pool with guarantee: 'latest' and its default ladder; no middleware, no token",
  async open({ primary, replicas, workload = WORKLOAD }) {
    return onPool(await tidemark({ primary, replicas, guarantee: 'latest', pool: workload.pool }), workload)
  },
}

function onPool(db, { read, write }) {
  return {
    read: async ({ id }) => (await db.pool.query({ ...read, values: [id] })).rows[0],
    write: ({ id, version }) => db.pool.query({ ...write, values: [id, version] }),
    close: () => db.close(),
  }
}

function withScopes(name) {
  return {
    name: `Tidemark ${name} with scopes`,
    why: 'session.query() behind the middleware for node:http, token by cookie, each statement with its row as the scope',
    async open({ primary, replicas }) {
      const db = await tidemark({ primary, replicas, preset: name, secret: SECRET, pool: POOL })
      const usesKeys = USES_KEYS.has(name)
      const options = id => ({ scope: `photo ${id}`, ...(usesKeys && { cache: `photo ${id}` }) })
      // The cache keeps only rows that a write returns.
      const statement = usesKeys ? { name: 'compare_keep', text: `${WRITE.text} RETURNING version` } : WRITE
      return {
        middleware: readYourWrites(db),
        async read({ id }) {
          const session = db.currentSession
          const { rows } = await session.query(READ, [id], options(id))
          return session.lastOutcome.node === SESSION_CACHE ? { ...rows[0], port: 0 } : rows[0]
        },
        write: ({ id, version }) => db.currentSession.query(statement, [id, version], options(id)),
        close: () => db.close(),
      }
    },
  }
}

export const tidemarkScopes = withScopes('fastest')

export const tidemarkOptions = [
  tidemarkSessions,
  tidemarkLatest,
  tidemarkScopes,
  ...PRESET_NAMES.filter(name => name !== 'fastest').map(withScopes),
]
