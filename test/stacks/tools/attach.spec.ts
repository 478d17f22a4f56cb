import { attach } from 'tidemark/typeorm'
import { DataSource, EntitySchema } from 'typeorm'

const photos = new EntitySchema<{ id: number; day: string }>({
  name: 'photos',
  columns: { id: { type: 'int', primary: true }, day: { type: 'date' } },
})

test('a date column is text', async () => {
  const { primary, ...options } = JSON.parse(process.env.DATABASE ?? '{}')
  const orm = new DataSource({ type: 'postgres', url: primary, entities: [photos] })
  await attach(orm, options)
  await orm.initialize()
  try {
    expect(await orm.manager.find(photos)).toEqual([{ id: 1, day: '2024-03-01' }])
  } finally {
    await orm.destroy()
  }
})
