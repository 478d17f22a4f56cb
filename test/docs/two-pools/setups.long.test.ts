/** The manual's three complete setups of two pools, each in two processes. */
import { beforeAll, describe, expect, test } from 'vitest'
import { describeEachEngine, REPLICA } from '../../orm/servers.ts'
import { redisMissing } from '../../support/redis-server.ts'
import { whilePaused } from '../../support/replicas.ts'
import { testKeyClients } from './key-clients.ts'
import { type Program, SCHEMA, startProgram, unrelatedOrder, withCookies } from './programs.ts'

const ORMS: Record<string, Program> = {
  'two ORM instances': { part: 'readers: [reader]', close: 'Promise.all([writer.destroy(), reader.destroy()])' },
  'replicas only in production': { part: 'keepRouting: true', close: 'orm.destroy()' },
}

describeEachEngine(
  'the setups of the guide to two pools',
  servers => {
    beforeAll(() => servers.cluster.resume(REPLICA))

    describe.each(Object.entries(ORMS))('%s', (_, program) => {
      test('the author sees an order, while a visitor reads from the replica', async () => {
        const [first, second] = await Promise.all([startProgram(servers, program), startProgram(servers, program)])
        const author = withCookies()

        await whilePaused(servers.cluster, async () => {
          const item = await author.order(first)

          await expect.poll(() => withCookies().items(second)).not.toContain(item)
          expect(await author.items(second)).toContain(item)
        })
      })

      test('with the default guarantee, everybody sees an order', async () => {
        const changes = {
          "guarantee: 'read-your-writes',": '',
          'secret: process.env.TIDEMARK_SECRET,': '',
          'app.use(readYourWrites(db))': '',
        }
        const url = await startProgram(servers, { ...program, changes })

        await whilePaused(servers.cluster, async () => {
          const item = await withCookies().order(url)

          expect(await withCookies().items(url)).toContain(item)
        })
      })

      test('without a replica, the same program uses the primary', async () => {
        const url = await startProgram(servers, { ...program, env: { REPLICA_URL: undefined } })

        const items = [await withCookies().order(url), await unrelatedOrder(servers)]

        expect(await withCookies().items(url)).toEqual(expect.arrayContaining(items))
      })
    })

    describe.skipIf(redisMissing)('clients with API keys', () => testKeyClients(servers))
  },
  () => SCHEMA,
)
