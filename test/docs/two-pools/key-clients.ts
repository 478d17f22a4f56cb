/**
 * The guide's API with keys, and the fragments that change it. A fresh read is guaranteed, so it is asserted at once. A read
 * on the replica is awaited, because the primary may always serve.
 */
import { createHmac } from 'node:crypto'
import { beforeAll, expect, test } from 'vitest'
import type { Servers } from '../../orm/servers.ts'
import { type RedisServer, startRedis } from '../../support/redis-server.ts'
import { whilePaused } from '../../support/replicas.ts'
import { codeWith } from './guide.ts'
import { asJson, type Customer, customerOf, newUser, startProgram, unrelatedOrder, withBearer, withCookies } from './programs.ts'

const PROGRAM = 'userOfKey(authorization'
const MIDDLEWARE = 'app.use(readYourWrites(db))\n'
const IDENTIFY = 'await db.currentSession?.identify(user)'
const STORE = 'store: redisTokenStore({ client: redis }),'

const signatureOf = (text: string) => createHmac('sha256', 'the issuer').update(text).digest('base64url')
const encode = (part: object) => Buffer.from(JSON.stringify(part)).toString('base64url')

function jwtOf(sub: string): string {
  const signed = `${encode({ alg: 'HS256' })}.${encode({ sub })}`
  return `${signed}.${signatureOf(signed)}`
}

async function verifyJwt(authorization: string): Promise<object> {
  const [header, claims, signature] = authorization.replace('Bearer ', '').split('.')
  if (signature !== signatureOf(`${header}.${claims}`)) throw new Error('the signature is wrong')
  return JSON.parse(Buffer.from(claims!, 'base64url').toString())
}

/** The program's middleware that signs users in. */
function loginOfProgram(): string {
  return /^app\.use\(async .*?^}\)$/ms.exec(codeWith(PROGRAM))![0]
}

/** A fragment without its imports, which the program has too. */
const fragment = (part: string) => codeWith(part).replaceAll(/^import .*$/gm, '')

export function testKeyClients(servers: Servers): void {
  let redis: RedisServer

  beforeAll(async () => {
    redis = await startRedis()
    return () => redis.close()
  })

  function start(changes = {}): Promise<string> {
    const close = 'db.close().then(() => redis.destroy())'
    return startProgram(servers, { part: PROGRAM, close, changes, env: { REDIS_URL: redis.url }, names: { verifyJwt } })
  }

  /** Resolves once the store knows the customer, and each process would give its reads to a replica that lags from now on. */
  async function settle(customer: Customer, user: string, urls: readonly string[]): Promise<void> {
    for (const url of urls) await customer.items(url)

    async function areOnReplica() {
      await servers.cluster.caughtUp()
      return whilePaused(servers.cluster, async () => {
        const unrelated = await unrelatedOrder(servers, user)
        const pages = await Promise.all(urls.map(url => customer.items(url)))
        return !pages.flat().includes(unrelated)
      })
    }
    await expect.poll(areOnReplica).toBe(true)
  }

  /** The customer reads from a lagging replica until it writes, and then sees that write in another process. */
  async function expectOffloadAndOwnWrites(customer: Customer, user: string, changes = {}): Promise<string> {
    const [first, second] = await Promise.all([start(changes), start(changes)])
    await settle(customer, user, [first, second])

    await whilePaused(servers.cluster, async () => {
      const item = await customer.order(first)
      expect(await customer.items(second)).toContain(item)
    })
    return first
  }

  test('a client reads from the replica, sees its writes, and gets or loses its key at once', async () => {
    const user = await newUser(servers)
    const url = await expectOffloadAndOwnWrites(withBearer(user), user)

    await whilePaused(servers.cluster, async () => {
      expect(await withBearer(await newUser(servers)).items(url)).toEqual([])

      await servers.cluster.query('primary', `DELETE FROM api_keys WHERE user_id = '${user}'`)
      await expect(withBearer(user).items(url)).rejects.toThrow('401')
    })
  })

  test("recording a key's last use moves no read", async () => {
    const user = await newUser(servers)
    const touch = codeWith('last_used_at').replace('userId', 'user')

    await settle(withBearer(user), user, [await start({ [IDENTIFY]: `${IDENTIFY}\n${touch}` })])

    const touched = `SELECT hash FROM api_keys WHERE user_id = '${user}' AND last_used_at IS NOT NULL`
    expect(await servers.cluster.query('primary', touched)).toHaveLength(1)
  })

  test('a JWT', async () => {
    const user = await newUser(servers)
    const changes = { [MIDDLEWARE]: '', [loginOfProgram()]: fragment('verifyJwt'), 'res.locals.user': 'req.user.id', _req: 'req' }

    const url = await expectOffloadAndOwnWrites(withBearer(jwtOf(user)), user, changes)

    await expect(withBearer(`${jwtOf(user)}x`).items(url)).rejects.toThrow('401')
  })

  test('a login in the body, which misses its writes without identify()', async () => {
    const user = await newUser(servers)
    const customer = customerOf((url, method, body) =>
      fetch(url, asJson(method === 'GET' ? 'PUT' : method, { ...body, key: user })),
    )
    const changes = { [loginOfProgram()]: fragment('req.body?.key'), 'app.get(': 'app.put(' }

    await expectOffloadAndOwnWrites(customer, user, changes)

    const anonymous = await start({ ...changes, [IDENTIFY]: '' })
    await whilePaused(servers.cluster, async () => {
      const item = await customer.order(anonymous)
      await expect.poll(() => customer.items(anonymous)).not.toContain(item)
    })
  })

  test('the steps for adding a store miss no write, unlike a single deployment', async () => {
    const user = await newUser(servers)
    const customer = withBearer(user)
    const old = await start({ [STORE]: '', [IDENTIFY]: '' })
    const recording = await start({ [IDENTIFY]: `${IDENTIFY}\n${codeWith('setGuarantee')}` })
    const final = await start()

    const neighbors = [
      [old, recording],
      [recording, old],
      [recording, final],
      [final, recording],
    ] as const
    for (const [writer, reader] of neighbors) {
      await settle(customer, user, [final])
      await whilePaused(servers.cluster, async () => {
        const item = await customer.order(writer)
        expect(await customer.items(reader)).toContain(item)
      })
    }

    await settle(customer, user, [final])
    await whilePaused(servers.cluster, async () => {
      const item = await customer.order(old)
      await expect.poll(() => customer.items(final)).not.toContain(item)
    })
  })

  test('a client gets cookies, or a header in their place, and a private response either way', async () => {
    async function headersOfGet(changes = {}) {
      const authorization = `Bearer ${await newUser(servers)}`
      const { headers } = await fetch(`${await start(changes)}/orders`, { headers: { authorization } })
      return [headers.getSetCookie().length, headers.has('Tidemark-Token'), headers.get('Cache-Control')]
    }

    expect(await headersOfGet()).toEqual([3, false, 'private'])
    expect(await headersOfGet({ [MIDDLEWARE]: `${fragment("carrier: 'header'")}\n` })).toEqual([0, true, 'private'])
  })

  test("workers with one key and separate cookie jars miss each other's writes, unless they have the header or a store", async () => {
    const user = await newUser(servers)
    const newWorker = () => withCookies({ authorization: `Bearer ${user}` })

    async function seesOthersWrite(url: string, worker = newWorker()): Promise<boolean> {
      await worker.items(url)
      await servers.cluster.caughtUp()
      return whilePaused(servers.cluster, async () => {
        const item = await newWorker().order(url)
        return (await worker.items(url)).includes(item)
      })
    }

    const withoutStore = { [STORE]: '', [IDENTIFY]: '' }
    const [control, worker] = [await start(withoutStore), newWorker()]
    await expect.poll(() => seesOthersWrite(control, worker)).toBe(false)

    for (const remedy of [{ ...withoutStore, [MIDDLEWARE]: `${fragment("carrier: 'header'")}\n` }, {}]) {
      expect(await seesOthersWrite(await start(remedy))).toBe(true)
    }
  })

  test('while Redis is down, the API starts and misses no write, and afterwards it uses Redis', async () => {
    const user = await newUser(servers)
    const customer = withBearer(user)
    const changes = { 'console.error': '() => {}' }
    const [first, second] = await Promise.all([start(changes), start(changes)])
    await settle(customer, user, [first, second])

    await redis.stop()
    const late = await start(changes)
    await whilePaused(servers.cluster, async () => {
      const item = await customer.order(first)
      expect(await customer.items(second)).toContain(item)
      expect(await customer.items(late)).toContain(item)
    })

    await redis.restart()
    await settle(customer, user, [late])
  })
}
