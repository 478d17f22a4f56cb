import { tidemark } from 'tidemark/postgres'

test('a session reads its write', async () => {
  const db = await tidemark(JSON.parse(process.env.DATABASE ?? '{}'))
  try {
    const { rows } = await db.session().run(async () => {
      await db.pool.query("insert into notes values ('jest')")
      return db.pool.query("select body from notes where body = 'jest'")
    })
    expect(rows).toEqual([{ body: 'jest' }])
  } finally {
    await db.close()
  }
})
