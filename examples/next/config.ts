import type { TidemarkConfig } from 'tidemark/postgres'

export const config: TidemarkConfig = {
  primary: process.env.PRIMARY_URL!,
  replicas: process.env.REPLICA_URLS?.split(',') ?? [],
  secret: process.env.TIDEMARK_SECRET,
}
