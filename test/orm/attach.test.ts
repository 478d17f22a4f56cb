/** The basic promise of `attach()`, for each ORM. The long tests in this folder cover MySQL and the details. */
import { describe, expect, onTestFinished, test } from 'vitest'
import { ADAPTERS } from './adapters.ts'
import { expectOnReplica, inSession, newId, useServers, WHERE } from './servers.ts'

describe('attach()', () => {
  const servers = useServers('postgres')

  test.each(Object.entries(ADAPTERS))('%s: a session reads its own write, and others stay on the replica', async (_, create) => {
    const login = servers.login()
    const orm = await create({ engine: 'postgres', login: () => login })
    onTestFinished(async () => void (await orm.close()))
    const db = await orm.attach(servers.options())
    await expectOnReplica(db, () => orm.query(WHERE))
    const id = newId()
    const read = () => orm.query(`SELECT id FROM notes WHERE id = ${id}`)

    const author = db.session()
    await author.run(() => orm.query(`INSERT INTO notes VALUES (${id})`))

    // The replica is paused, so it lacks the row.
    await expect.poll(() => inSession(db, read)).toEqual([])
    expect(await author.run(read)).toEqual([{ id }])
  })
})
