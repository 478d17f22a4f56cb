// Where a result was measured.
import { cpus } from 'node:os'

/** Returns the major version of the cluster's PostgreSQL. */
export async function postgresOf(cluster) {
  const [{ version }] = await cluster.query('primary', `select current_setting('server_version_num')::int / 10000 as version`)
  return version
}

export function machine(postgres) {
  return { cpu: cpus()[0].model.trim(), cores: cpus().length, node: process.version, postgres, date: new Date().toISOString() }
}
