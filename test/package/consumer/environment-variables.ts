// Compiled with `exactOptionalPropertyTypes`, which `tsc --init` sets. A variable that may be unset needs no cast.
import { tidemark as mysql } from 'tidemark/mysql'
import { tidemark as postgres } from 'tidemark/postgres'
import { startProxy } from 'tidemark/proxy'

const { PRIMARY_URL: primary, REPLICA_URLS: replicas, TIDEMARK_SECRET: secret } = process.env

await postgres({ primary, replicas, secret })
await postgres({ guarantee: 'read-your-writes', region: 'eu', regions: { eu: { primary, replicas } }, secret })
await mysql({ primary, replicas, secret })
await startProxy({ primary, replicas })

// @ts-expect-error The flag is set, or this would compile.
export const control: { primary?: string } = { primary }
