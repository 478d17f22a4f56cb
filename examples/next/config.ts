import type { TidemarkConfig } from 'tidemark/postgres'

export const config: TidemarkConfig = {
  primary: process.env.PRIMARY_URL!,
  replicas: process.env.REPLICA_URLS?.split(',') ?? [],
  guarantee: 'read-your-writes',
  secret: process.env.TIDEMARK_SECRET,
}
