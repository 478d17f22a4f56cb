/** Test paths for different ways to use a session: by `db.pool`, in transactions, with monotonic reads, on another device. */
import { withoutMark } from '../../modes/sessions/store/token-store.ts'
import type { ToolDatabase } from '../engines/tool-engine.ts'
import type { Client, Path } from '../path.ts'
import type { PathContext } from './path-context.ts'
import { byPool, byTransaction, readBy, sessionClient, writeBy } from './session-client.ts'

export async function sessionPaths(context: PathContext): Promise<Path[]> {
  const { routers, scratch } = context
  const { shared } = routers
  const createStore = context.target.engine.tokenStore(scratch.storeTable)
  // The mark's table would outlive the run, and a mark would make the application distrust its own store.
  const storing = await routers.add({ store: query => withoutMark(createStore(query)) })
  return [
    { name: 'pool facade', client: () => poolClient(shared, context) },
    { name: 'transaction read-only', client: () => transactionClient(shared, context) },
    {
      name: 'monotonic reads',
      asked: 'monotonic-reads',
      readers: true,
      client: () => sessionClient(shared.session(undefined, { guarantee: 'monotonic-reads' }), scratch),
    },
    { name: 'second device, token store', client: index => devicesClient(storing, `stored user ${index}`, context) },
    { name: 'second device, primary first', client: index => devicesClient(shared, `user ${index}`, context) },
    await reconnectPath(context),
  ]
}

function poolClient(db: ToolDatabase, { scratch }: PathContext): Client {
  const way = byPool(db.session(), db)
  return { write: (key, value) => writeBy(way, scratch, key, value), read: key => readBy(way, scratch, key) }
}

/** Writes in a transaction. Reads in a READ ONLY transaction, which may run on a replica. */
function transactionClient(db: ToolDatabase, { scratch }: PathContext): Client {
  const session = db.session()
  return {
    write: (key, value) => writeBy(byTransaction(session, false), scratch, key, value),
    read: key => readBy(byTransaction(session, true), scratch, key),
  }
}

/** One user with two devices. One device writes; the other reads, without a token. */
function devicesClient(db: ToolDatabase, user: string, { scratch }: PathContext): Client {
  let token: string | undefined
  return {
    async write(key, value) {
      const session = db.session(token, { user })
      const written = await sessionClient(session, scratch).write(key, value)
      token = session.token()
      return written
    },
    read: key => sessionClient(db.session(undefined, { user }), scratch).read(key),
  }
}

/**
 * Creates a path that tests reconnecting. Between a client's write and its next read, the servers close all idle connections
 * of the path's `Tidemark` object.
 */
async function reconnectPath({ target, routers, scratch, raw }: PathContext): Promise<Path> {
  const name = `${scratch.name} reconnecting`
  const db = await routers.add({ pool: { name } })
  const cut = target.engine.connectionCutter(db, name, target.nodes, (node, sql, values) => raw.query(node, sql, values))
  return {
    name: 'after reconnect',
    client: () => {
      const plain = sessionClient(db.session(), scratch)
      let written = false
      return {
        async write(key, value) {
          written = true
          return plain.write(key, value)
        },
        async read(key) {
          if (written) await cut()
          written = false
          return plain.read(key)
        },
      }
    },
  }
}
