/** The second process of `store-outage.long.test.ts`. It inserts a note for each message, and answers when that is acknowledged. */
import { Redis } from 'ioredis'
import { redisTokenStore } from 'tidemark/redis-stores'

const { engine, config, redisUrl } = JSON.parse(process.argv[2])
const { tidemark } = await import(`tidemark/${engine}`)

const client = new Redis(redisUrl).on('error', () => {})
const db = await tidemark({ ...config, store: redisTokenStore({ client }), logger: { warn() {} } })

process.on('message', async ({ user, id }) => {
  await db.session(undefined, { user }).query(`INSERT INTO notes VALUES (${id})`)
  process.send('written')
})
process.on('disconnect', () => process.exit())
process.send('ready')
