/** A cluster whose table `notes` shows a row only to its tenant, and only under the role `member`. */
import { onTestFinished } from 'vitest'
import type { Tidemark, TidemarkConfig } from '../../src/engines/postgres/index.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { openDatabase } from '../support/database.ts'
import { PATIENCE_MS } from '../support/patience.ts'

export async function startTenants(settings: Record<string, string> = {}): Promise<Cluster> {
  const cluster = await startCluster({ replicas: 1, settings: { autovacuum: 'off', ...settings } })
  await cluster.query(
    'primary',
    `create role member;
     create table notes (tenant text, title text);
     insert into notes values ('a', 'of a'), ('b', 'of b');
     alter table notes enable row level security;
     create policy own on notes using (tenant = current_setting('app.tenant', true));
     create table plain as select 'a' as tenant;
     create unlogged table unlogged (n int);
     create function volatile() returns int language sql as 'select 1';
     grant all on all tables in schema public to member`,
  )
  await cluster.caughtUp()
  return cluster
}

/** A database for one test. It takes a slow server for a well one, and waits for the catalog. */
export async function openFor(cluster: Cluster, config: Partial<TidemarkConfig> = {}): Promise<Tidemark> {
  const db = await openDatabase(cluster, { waitForCatalog: true, connectTimeoutMs: PATIENCE_MS, ...config })
  onTestFinished(() => db.close())
  return db
}
