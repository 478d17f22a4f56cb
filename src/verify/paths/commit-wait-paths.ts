/** Test paths for commit wait. One `Tidemark` object writes, and another one reads. They share nothing, and no token travels. */
import type { Client, Path } from '../path.ts'
import type { PathContext } from './path-context.ts'
import { byPool, byTransaction, readBy, writeBy } from './session-client.ts'

/** Resolves to a function that makes such a path. Every second client uses transactions. */
export async function commitWaitPaths({ routers, scratch }: PathContext): Promise<(name: string) => Path> {
  const config = { guarantee: 'commit-wait', pool: { max: 2 } } as const
  const [writing, reading] = [await routers.add(config), await routers.add(config)]
  const client = (index: number): Client => {
    const wayOn = (db: typeof writing) =>
      index % 2 === 0 ? byPool(db.session(), db) : byTransaction(db.session(), db === reading)
    return {
      write: (key, value) => writeBy(wayOn(writing), scratch, key, value),
      read: key => readBy(wayOn(reading), scratch, key),
    }
  }
  return name => ({ name, asked: 'commit-wait', readsOthers: true, client })
}
