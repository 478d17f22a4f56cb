/** An application with two ORMs mounts the middleware once for each. */
import { createServer } from 'node:http'
import { describe, expect, onTestFinished, test } from 'vitest'
import { readYourWrites } from '../../src/http/node.ts'
import type { AttachOptions } from '../../src/orm/attach/contract/options.ts'
import { Browser } from '../examples/browser.ts'
import { closing, listening, running } from '../http/apps/app.ts'
import { ADAPTERS } from './adapters.ts'
import { expectOnReplica, newId, useServers, WHERE } from './servers.ts'

const OTHER_SECRET = 'the secret of the second ORM'

describe('two ORMs on one cluster', () => {
  const servers = useServers('postgres')

  /** Writes through Sequelize, and reads through Knex in the next request. */
  async function writeThenRead(both: AttachOptions, ofReader: AttachOptions = {}) {
    const warnings: string[] = []
    const logger = { warn: (message: string) => void warnings.push(message) }
    const login = servers.login()
    const [writer, reader] = [ADAPTERS.Sequelize, ADAPTERS.Knex].map(create => create({ engine: 'postgres', login: () => login }))
    onTestFinished(async () => void (await Promise.all([writer!.close(), reader!.close()])))
    const ofWrites = await writer!.attach(servers.options({ logger, ...both }))
    const ofReads = await reader!.attach(servers.options({ logger, ...both, ...ofReader }))

    const id = newId()
    const find = `SELECT id FROM notes WHERE id = ${id}`
    if (both.guarantee === undefined) await expectOnReplica(ofReads, () => reader!.query(WHERE))
    const handle = readYourWrites(ofReads)(async (req, res) => {
      const result = await (req.method === 'POST' ? writer!.query(`INSERT INTO notes VALUES (${id})`) : reader!.query(find))
      res.setHeader('content-type', 'application/json').end(JSON.stringify(result))
    })
    const server = await listening(createServer(readYourWrites(ofWrites)(handle as never)))
    const app = running(server, () => closing(server))
    onTestFinished(() => app.close())

    const browser = new Browser(app.origin)
    await browser.post('/', {})
    const rows = (await browser.get('/')) as unknown[]
    return { isSeen: rows.length === 1, warnings: warnings.filter(line => line.includes('secret')) }
  }

  test('with one secret, each sees the writes of the other, and nothing is logged', async () => {
    expect(await writeThenRead({})).toEqual({ isSeen: true, warnings: [] })
  })

  test('with two secrets, the write is missed, and the log says why', async () => {
    const warnings = [expect.stringContaining('Give both the same secret')]
    expect(await writeThenRead({}, { secret: OTHER_SECRET })).toEqual({ isSeen: false, warnings })
  })

  test('a guarantee without tokens needs no common secret', async () => {
    expect(await writeThenRead({ guarantee: 'latest', secret: undefined })).toEqual({ isSeen: true, warnings: [] })
  })
})
