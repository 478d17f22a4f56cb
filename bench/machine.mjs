// Where a result was measured.
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { cpus } from 'node:os'

/** Returns the major version of the cluster's PostgreSQL. */
export async function postgresOf(cluster) {
  const [{ version }] = await cluster.query('primary', `select current_setting('server_version_num')::int / 10000 as version`)
  return version
}

/** package.json keeps a release's number until the next release. A number that is not committed yet belongs to a new release. */
function hasUnreleasedChanges(version) {
  const git = (...args) => spawnSync('git', args, { encoding: 'utf8' }).stdout?.trim() ?? ''
  const release = git('log', '-1', '--format=%H', `-S"version": "${version}"`, '--', 'package.json')
  return release !== '' && git('diff', '--name-only', release, '--', 'src') !== ''
}

export function machine(postgres) {
  // npm runs the benchmarks in the repository's root.
  const { version } = JSON.parse(readFileSync('package.json', 'utf8'))
  return {
    tidemark: hasUnreleasedChanges(version) ? `${version} with unreleased changes` : version,
    cpu: cpus()[0].model.trim(),
    cores: cpus().length,
    node: process.version,
    postgres,
    date: new Date().toISOString(),
  }
}
