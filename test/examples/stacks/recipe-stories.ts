/** What users do with each program of `examples/stacks/src/recipes`, and what they get with and without the recipe. */
import { createHash, randomUUID } from 'node:crypto'
import { expect } from 'vitest'
import type { Cluster } from '../../../src/testing/index.ts'
import { Browser } from '../browser.ts'

export interface Stage {
  readonly cluster: Cluster
  readonly url: string
  /** The id of a new photo with the caption "Gulls". */
  readonly photo: number
  /** Pauses the replica and leaves it behind. Resolves when it has served `read` in that state. */
  pause(read: () => Promise<unknown>): Promise<void>
}

export interface Story {
  readonly program: string
  readonly title: string
  play(stage: Stage): Promise<unknown>
  readonly right: unknown
  /** The control replaces this text of the program. Then `play` returns `wrong`. */
  readonly control: readonly [part: string, by: string]
  readonly wrong: unknown
}

export const json = (body: unknown) => ({
  method: 'POST',
  headers: { 'content-type': 'application/json' },
  body: JSON.stringify(body),
})

async function statusOf(pending: Promise<Response>): Promise<number> {
  const response = await pending
  await response.arrayBuffer()
  return response.status
}

export async function newEditor(cluster: Cluster, url: string): Promise<Browser> {
  const name = randomUUID()
  await cluster.query('primary', 'insert into editors values ($1)', [name])
  return new Browser(url, { 'x-user': name })
}

/** Opts in each query by itself, although the operations of a batch share their context. */
const OPT_IN_BY_OPERATION: Record<string, Story['control']> = {
  yoga: [
    'queriesOnReplicas, yoga.requestListener',
    `createYoga({
      schema: createSchema({ typeDefs, resolvers }),
      context: ({ request }) => contextOf(request, request.headers.get('x-user')),
      batching: true,
      plugins: [{
        onExecute({ args, executeFn, setExecuteFn }) {
          if (args.document.definitions[0].operation !== 'query') return
          setExecuteFn(args => db.withOptions({ guarantee: 'read-your-writes' }, () => executeFn(args)))
        },
      }],
    }).requestListener`,
  ],
  apollo: [
    'typeDefs, resolvers, allow',
    `typeDefs, resolvers: { ...resolvers, Query: Object.fromEntries(Object.entries(resolvers.Query).map(([name, resolve]) =>
      [name, (...args) => db.withOptions({ guarantee: 'read-your-writes' }, () => resolve(...args))])) }, allow`,
  ],
}

const sharedLoader = (program: string): Story => ({
  program,
  title: 'a mutation does not get a stale row from the loader of its batch',
  async play({ cluster, url, photo, pause }) {
    const editor = await newEditor(cluster, url)
    const send = async (body: unknown) => (await editor.fetch(`${url}/graphql`, json(body))).json()
    const find = { query: `{ photo(id: ${photo}) { caption } }` }
    await pause(() => send(find))
    await cluster.query('primary', "update photos set caption = 'Gulls #ann' where id = $1", [photo])
    return (await send([find, { query: `mutation { tag(id: ${photo}, tag: "bob") { caption } }` }]))[1]
  },
  right: { data: { tag: { caption: 'Gulls #ann #bob' } } },
  control: OPT_IN_BY_OPERATION[program]!,
  wrong: { data: { tag: { caption: 'Gulls #bob' } } },
})

const graphql = (program: string): Story => ({
  program,
  title: 'replicas serve queries, and a mutation keeps the changes of others, also in a batch',
  async play({ cluster, url, photo, pause }) {
    const [ada, bob, cy] = [await newEditor(cluster, url), await newEditor(cluster, url), await newEditor(cluster, url)]
    const send = async (browser: Browser, body: unknown) => (await browser.fetch(`${url}/graphql`, json(body))).json()
    const find = { query: `query Find { photo(id: ${photo}) { caption } }` }
    const tag = (name: string) => ({
      query: `${find.query} mutation Tag { tag(id: ${photo}, tag: "${name}") { id } }`,
      operationName: 'Tag',
    })
    await send(ada, tag('old'))
    // If a response counted as a stream, Ada's reads would be `latest` from now on.
    await pause(() => send(ada, find))
    await send(ada, tag('ada'))
    await send(bob, tag('bob'))
    await send(cy, [find, tag('cy'), find])
    return send(cy, find)
  },
  right: { data: { photo: { caption: 'Gulls #old #ada #bob #cy' } } },
  control: ['readYourWrites(db)', "readYourWrites(db, { guarantee: 'read-your-writes' })"],
  wrong: { data: { photo: { caption: 'Gulls #old #cy' } } },
})

const demotedEditor = (program: string): Story => ({
  program,
  title: 'a demoted editor cannot save, although a query of the batch has looked up the user',
  async play({ cluster, url, photo, pause }) {
    const editor = await newEditor(cluster, url)
    const send = async (body: unknown) => (await editor.fetch(`${url}/graphql`, json(body))).json()
    const ask = { query: '{ mayEdit }' }
    await pause(() => send(ask))
    await cluster.query('primary', 'delete from editors')
    return (await send([ask, { query: `mutation { tag(id: ${photo}, tag: "late") { caption } }` }]))[1]
  },
  right: { data: { tag: null } },
  control: OPT_IN_BY_OPERATION[program]!,
  wrong: { data: { tag: { caption: 'Gulls #late' } } },
})

const betterAuth: Story = {
  program: 'better-auth',
  title: 'a new password ends the login of another device',
  async play({ url, photo, pause }) {
    const [laptop, phone] = [new Browser(url, { origin: url }), new Browser(url, { origin: url })]
    const call = (browser: Browser, path: string, body: object) => statusOf(browser.fetch(`${url}/api/auth/${path}`, json(body)))
    const page = (browser: Browser) => statusOf(browser.fetch(`${url}/photos/${photo}`))
    const account = { name: 'Ada', email: `${randomUUID()}@example.com`, password: 'the old password' }
    expect([await call(laptop, 'sign-up/email', account), await call(phone, 'sign-in/email', account)]).toEqual([200, 200])
    // The sign-in's token makes reads `latest` for 30 seconds. The phone drops it, so the test need not wait.
    for (const pair of phone.headers.cookie!.split('; ')) if (pair.startsWith('tidemark.')) phone.keep(`${pair}; Max-Age=0`)
    await pause(() => page(phone))
    const change = { currentPassword: account.password, newPassword: 'the new password', revokeOtherSessions: true }
    expect(await call(laptop, 'change-password', change)).toBe(200)
    return { laptop: await page(laptop), phone: await page(phone), oldPassword: await call(phone, 'sign-in/email', account) }
  },
  right: { laptop: 200, phone: 401, oldPassword: 401 },
  control: ['db.background.pool', 'db.pool'],
  wrong: { laptop: 200, phone: 200, oldPassword: 401 },
}

async function newKey(cluster: Cluster) {
  const key = randomUUID()
  const hash = createHash('sha256').update(key).digest('hex')
  await cluster.query('primary', 'insert into api_keys values ($1, $2)', [hash, randomUUID()])
  return { authorization: `Bearer ${key}` }
}

const revokedKey: Story = {
  program: 'nest-guard',
  title: 'a revoked key works no more',
  async play({ cluster, url, photo, pause }) {
    const client = new Browser(url, await newKey(cluster))
    await pause(() => client.get(`/photos/${photo}`))
    await cluster.query('primary', 'delete from api_keys')
    return statusOf(client.fetch(`${url}/photos/${photo}`))
  },
  right: 401,
  control: ['db.background.pool', 'db.pool'],
  wrong: 200,
}

const secondDevice: Story = {
  program: 'nest-guard',
  title: 'a second device sees the write of the first',
  async play({ cluster, url, photo, pause }) {
    const headers = await newKey(cluster)
    const [laptop, phone] = [new Browser(url, headers), new Browser(url, headers)]
    await pause(() => phone.get(`/photos/${photo}`))
    const { id } = (await laptop.post('/photos', { caption: 'Low tide' })) as { id: number }
    return phone.get(`/photos/${id}`)
  },
  right: expect.objectContaining({ caption: 'Low tide' }),
  control: ['await db.currentSession?.identify(request.user)', ''],
  wrong: {},
}

const pay = (url: string, order: number) => statusOf(fetch(`${url}/webhooks/paid`, json({ order })))

const webhook: Story = {
  program: 'webhook',
  title: 'the webhook finds a new order',
  async play({ url, pause }) {
    const buyer = new Browser(url)
    await pause(() => buyer.get('/orders/0'))
    const { id } = (await buyer.post('/orders', {})) as { id: number }
    return pay(url, id)
  },
  right: 204,
  control: ['readYourWrites(db)', "readYourWrites(db, { guarantee: 'read-your-writes' })"],
  wrong: 404,
}

const afterWebhook: Story = {
  program: 'webhook',
  title: 'the buyer sees the payment',
  async play({ url, pause }) {
    const buyer = new Browser(url)
    const { id } = (await buyer.post('/orders', {})) as { id: number }
    await pause(() => buyer.get(`/orders/${id}`))
    expect(await pay(url, id)).toBe(204)
    return buyer.get(`/orders/${id}/thanks`)
  },
  right: expect.objectContaining({ paid: true }),
  control: ["readYourWrites(db, { guarantee: 'latest' }),", ''],
  wrong: expect.objectContaining({ paid: false }),
}

const rendering: Story = {
  program: 'rendering',
  title: 'the same page and the next page show a write',
  async play({ url, photo, pause }) {
    const author = new Browser(url)
    await author.post('/photos', { caption: 'For an older token' })
    await pause(() => author.get(`/photos/${photo}`))
    const { id, preview } = (await author.post('/photos', { caption: 'Low tide' })) as { id: number; preview: unknown }
    const nextPage = await author.get(`/photos/${id}`)
    return { samePage: preview !== null, nextPage: nextPage !== null, cookies: author.tokenCookies.length }
  },
  right: { samePage: true, nextPage: true, cookies: 1 },
  control: ['answer.headers.getSetCookie()', '[]'],
  wrong: { samePage: false, nextPage: false, cookies: 0 },
}

const cache: Story = {
  program: 'cache',
  title: 'a visitor does not put the old row back',
  async play({ cluster, url, photo, pause }) {
    const [author, visitor] = [new Browser(url), new Browser(url)]
    await pause(() => visitor.get('/feed'))
    await visitor.get(`/photos/${photo}`)
    await author.post(`/photos/${photo}`, { caption: 'Terns' })
    await visitor.get(`/photos/${photo}`)
    await cluster.resume('replica-1')
    await cluster.caughtUp()
    return author.get(`/photos/${photo}`)
  },
  right: expect.objectContaining({ caption: 'Terns' }),
  control: ["db.withOptions({ guarantee: 'latest', ladder: [fastest()] }, () => findPhoto(id))", 'findPhoto(id)'],
  wrong: expect.objectContaining({ caption: 'Gulls' }),
}

export const STORIES = [
  graphql('yoga'),
  graphql('apollo'),
  sharedLoader('yoga'),
  sharedLoader('apollo'),
  demotedEditor('yoga'),
  demotedEditor('apollo'),
  betterAuth,
  revokedKey,
  secondDevice,
  webhook,
  afterWebhook,
  rendering,
  cache,
]
