import { expect, test } from 'vitest'
import { memoryTokenStore } from '../../src/index.ts'
import { SECRET } from '../support/database.ts'
import { describeRule, type Exception, newId, REPLICA, Table, User } from './table/index.ts'

const DEFAULTS = { guarantee: undefined, secret: undefined }

/** These two modes differ by the middleware alone once their guarantee is removed. */
const namedGuarantee: Exception = ({ mode, path }) =>
  (mode === 'commit wait' || mode === 'latest' || (path === 'proxy' && mode === 'sessions')) && 'it names its guarantee'
const onlyLibrary: Exception = cell => namedGuarantee(cell) || (cell.path === 'proxy' && 'its default needs no explanation')

describeRule('with default options, every read sees every commit', {}, servers => {
  test("a visitor without cookies sees another program's commit, and replicas serve once they have it", async () => {
    const except: Exception = cell =>
      namedGuarantee(cell) ||
      (servers.engine === 'mysql' && cell.path === 'transaction' && 'it keeps its snapshot on the primary')
    await using table = await Table.open(servers, { options: DEFAULTS, except })

    await table.each(async (cell, together) => {
      const id = newId()
      const read = `SELECT port FROM ${servers.here}, notes WHERE id = ${id}`
      await cell.untilOnReplica()
      await together(() => servers.cluster.pause(REPLICA))

      await servers.cluster.query('primary', `INSERT INTO notes VALUES (${id})`)
      expect(cell.nodeOf(await cell.read(read, { user: new User() }))).toBe('primary')
      await together(() => servers.cluster.resume(REPLICA))

      await cell.untilOnReplica(read)
      expect(cell.application.log.filter(line => /secret|guarantee|session/.test(line))).toEqual([])
    })
  })

  test.each([
    ['a secret', { secret: SECRET }],
    ['a store', { store: memoryTokenStore() }],
  ])('with %s, one line names both choices', async (option, options) => {
    await using table = await Table.open(servers, { options: { ...DEFAULTS, ...options }, except: onlyLibrary })

    const choices = new RegExp(`has ${option} but no guarantee, .*guarantee: 'read-your-writes'.*guarantee: 'latest'`)
    for (const { log } of table.applications) {
      expect(log.filter(line => line.includes('no guarantee'))).toEqual([expect.stringMatching(choices)])
    }
  })
})
