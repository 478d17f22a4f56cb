/** The table's column in which the presets differ: what happens to a write and its next read while no replica applies it. */
import { randomUUID } from 'node:crypto'
import { expect, onTestFinished } from 'vitest'
import { SESSION_CACHE } from '../../src/core/walk/outcome-of.ts'
import type { Tidemark } from '../../src/engines/postgres/index.ts'
import { NotAppliedError } from '../../src/index.ts'
import { Author, type Row } from './author.ts'
import type { Deployment } from './deployments.ts'

export const ALL_REPLICAS_LAG = 'All replicas lag'

export async function expectCellUnderLag({ cluster }: Deployment, row: Row, cell: string): Promise<void> {
  const writer = await row.startUnchanged?.()
  onTestFinished(() => writer?.close())
  const author = new Author(writer ? { ...row, writer } : row)
  await author.signIn()

  for (const replica of cluster.replicas) {
    await cluster.pause(replica)
    onTestFinished(() => cluster.resume(replica))
  }

  if (writer !== undefined) {
    expect(await writeAndRead(writer.db, row)).toBe(cell)
  } else {
    await author.write()
    await author.expectCell(author.laptop, cell)
  }
}

/** Both run in one process, and the read has a cache key, so that the session cache can serve it. */
async function writeAndRead(db: Tidemark, row: Row): Promise<string> {
  const author = randomUUID()
  const session = db.session()

  const write = await session.query(`INSERT INTO photos VALUES ('${author}')`).then(
    () => (session.lastWrite?.acknowledged ? '' : '; write waits'),
    error => (error instanceof NotAppliedError ? '; write fails' : Promise.reject(error)),
  )
  session.put('photo', { author })

  const result = await session.query(`SELECT * FROM photos WHERE author = '${author}'`, [], { cache: 'photo' })
  expect(Array.isArray(result) ? result[0] : result.rows).toEqual([{ author }])

  const { node } = session.lastOutcome!
  return (node === SESSION_CACHE ? 'Memory' : row.serverOf(node)) + write
}
