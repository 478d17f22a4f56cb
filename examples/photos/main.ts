// `npm run photos` starts the photo app with its own primary and a lagging replica.
import { randomUUID } from 'node:crypto'
import { startCluster } from 'tidemark/testing'
import { createApp } from './app.ts'
import { SETUP } from './schema.ts'

const LAG_MS = 5_000

const cluster = await startCluster({ replicas: 1 })
await cluster.query('primary', SETUP)
await cluster.caughtUp()
await cluster.lag('replica-1', LAG_MS)

const replica = cluster.url('replica-1')
const config = { primary: cluster.url('primary'), replicas: [replica], secret: randomUUID(), waitForCatalog: true }
const app = await createApp(config, replica, Number(process.env.PORT ?? 3000))

console.log(`Open ${app.url}/albums/harbour and add a photo. The replica is ${LAG_MS / 1_000} seconds behind.`)
console.log('Ctrl-C stops the cluster and removes it.')
