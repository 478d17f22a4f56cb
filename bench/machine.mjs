// Where a result was measured.
import { readFileSync } from 'node:fs'
import { cpus } from 'node:os'

/** Returns the major version of the cluster's PostgreSQL. */
export async function postgresOf(cluster) {
  const [{ version }] = await cluster.query('primary', `select current_setting('server_version_num')::int / 10000 as version`)
  return version
}

export function machine(postgres) {
  // npm runs the benchmarks in the repository's root.
  const { version } = JSON.parse(readFileSync('package.json', 'utf8'))
  return {
    tidemark: version,
    cpu: cpus()[0].model.trim(),
    cores: cpus().length,
    node: process.version,
    postgres,
    date: new Date().toISOString(),
  }
}
