// All compared options, in the order of the table.
import { drizzleReplicas, kyselyReplicas, typeormReplicas } from './library-options.mjs'
import { pgpoolOptions } from './pgpool-options.mjs'
import {
  alwaysThePrimary,
  fixedWait,
  processPin,
  randomReplica,
  randomReplicaAgain,
  sessionPin,
  storedLsn,
  waitForLsn,
} from './plain-options.mjs'
import { prismaOptions } from './prisma-options.mjs'
import { tidemarkLatest, tidemarkOptions, tidemarkScopes, tidemarkSessions } from './tidemark-options.mjs'

export const OPTIONS = [
  alwaysThePrimary,
  randomReplica,
  randomReplicaAgain,
  drizzleReplicas,
  kyselyReplicas,
  typeormReplicas,
  ...prismaOptions,
  sessionPin,
  processPin,
  storedLsn,
  waitForLsn,
  fixedWait,
  ...pgpoolOptions,
  ...tidemarkOptions,
]

/** The options of `--main`: one for each method, and the control. */
export const MAIN_OPTIONS = [
  alwaysThePrimary,
  randomReplica,
  randomReplicaAgain,
  sessionPin,
  storedLsn,
  waitForLsn,
  tidemarkSessions,
  tidemarkLatest,
  tidemarkScopes,
]
