/** The second process of `store-outage.long.test.ts`. It inserts a note for each message, and answers when that is acknowledged. */
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { Redis } from 'ioredis'

const { tree, engine, config, redisUrl } = JSON.parse(process.argv[2])
const load = path => import(pathToFileURL(join(tree, 'src', path, 'index.js')).href)
const { tidemark } = await load(`engines/${engine}`)
const { redisTokenStore } = await load('stores/redis')

const client = new Redis(redisUrl).on('error', () => {})
const db = await tidemark({ ...config, store: redisTokenStore({ client }), logger: { warn() {} } })

process.on('message', async ({ user, id }) => {
  await db.session(undefined, { user }).query(`INSERT INTO notes VALUES (${id})`)
  process.send('written')
})
process.on('disconnect', () => process.exit())
process.send('ready')
