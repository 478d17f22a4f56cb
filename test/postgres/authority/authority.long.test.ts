/** Writes and reads while the authority has not answered, names an unknown server, or is overruled. */
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { Tidemark, type TidemarkConfig } from '../../../src/engines/postgres/index.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { configOf, openWaiting, until } from '../../support/database.ts'
import { failure, settled } from '../../support/failover.ts'

const FAST = { pollIntervalMs: 50, pollTimeoutMs: 5_000 }

let cluster: Cluster
let db: Tidemark
let warnings: string[]

beforeAll(async () => {
  cluster = await startCluster({ replicas: 1 })
  await cluster.query('primary', 'CREATE TABLE notes (body text)')
  await cluster.caughtUp()
})
afterAll(() => cluster?.close())
beforeEach(() => {
  warnings = []
})
afterEach(() => db?.close())

const options = (authority: TidemarkConfig['authority']): Partial<TidemarkConfig> => ({
  ...FAST,
  ...(authority === undefined ? {} : { authority }),
  logger: { warn: message => void warnings.push(String(message)) },
})
const save = () => settled(db.session().query("INSERT INTO notes VALUES ('x')"), 'a write')
const read = () => settled(db.eventual.query('SELECT 1'), 'a read')
const ofAuthority = () => warnings.filter(message => /did not name a usable primary/.test(message))

test('writes are refused until its first answer, with its name and its problem; reads go on', async () => {
  let answer: string | undefined
  db = await openWaiting(
    cluster,
    options(async () => answer),
  )
  expect(await failure(save())).toMatchObject({
    code: 'TIDEMARK_NO_PRIMARY',
    message: expect.stringContaining('the function given as authority names (it has not responded yet: it returned undefined)'),
  })
  expect((await read()).rows).toHaveLength(1)
  expect(db.authority).toMatchObject({ primary: undefined, problem: 'it returned undefined' })
  answer = 'primary'
  await until(() => db.authority?.primary === 'primary', 'it is heard')
  await save()
  expect(ofAuthority()).toEqual([expect.stringMatching(/Writes are refused until it responds\.$/)])
})

test('a pool that is used at once waits for the first answer', async () => {
  const primary = { name: 'primary', url: cluster.url('primary') }
  db = Tidemark.open(configOf(cluster, { ...options(async () => 'primary'), nodes: [], primary, waitForCatalog: true }))
  await save()
})

test('if it names a server that is not a node, no server gets writes, and one warning names that server', async () => {
  let calls = 0
  db = await openWaiting(
    cluster,
    options(async () => {
      calls++
      return 'db-9'
    }),
  )
  const isKnown = /the server that the function given as authority names \("db-9" is not among the reachable servers/
  expect(await failure(save())).toMatchObject({ code: 'TIDEMARK_NO_PRIMARY', message: expect.stringMatching(isKnown) })
  await until(() => calls >= 3, 'it is asked again')
  expect(ofAuthority()).toEqual([expect.stringMatching(/"db-9" is not among the reachable servers.*Add that server/)])
})

test.each(['replica-1', 'db-9'])('once it names %s instead, the old primary gets no more writes', async next => {
  let answer = 'primary'
  db = await openWaiting(
    cluster,
    options(async () => answer),
  )
  await save()
  answer = next
  await until(() => db.authority?.primary !== 'primary', 'it is heard')
  expect(await failure(save())).toMatchObject({ code: 'TIDEMARK_NO_PRIMARY' })
  answer = 'primary'
  await until(() => db.authority?.primary === 'primary', 'it is heard again')
  await save()
})

test("the operator's choice takes precedence until it is released", async () => {
  db = await openWaiting(
    cluster,
    options(async () => 'replica-1'),
  )
  expect(await failure(save())).toMatchObject({ code: 'TIDEMARK_NO_PRIMARY' })
  db.usePrimary('primary')
  await save()
  expect(db.authority?.primary).toBe('replica-1')
  db.usePrimary(undefined)
  expect(await failure(save())).toMatchObject({ code: 'TIDEMARK_NO_PRIMARY' })
})

describe('what cannot be an authority is rejected at once, without its password', () => {
  test.each([
    ['a number', 5, /authority is 5 without a host; expected 'postgres:/],
    ['nothing', [], /authority is an empty list/],
    ['no URL', 'db-1:8008/secret', /an authority URL begins with db-1:/],
    ['another protocol', 'mysql://a:secret@db', /an authority URL begins with mysql:/],
    ['several addresses', ['postgres://a:secret@a', 'postgres://a:secret@b'], /only Patroni's REST API may have several/],
    ['a password for Patroni', 'http://a:secret@db-1:8008', /needs none for reading/],
  ])('%s', async (_, authority, message) => {
    const error = (await failure(openWaiting(cluster, options(authority as string)))) as Error
    expect(error).toMatchObject({ code: 'TIDEMARK_CONFIGURATION', message: expect.stringMatching(message) })
    expect(error.message).not.toContain('secret')
  })
})
