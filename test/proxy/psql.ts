import { execFile, spawnSync } from 'node:child_process'
import { promisify } from 'node:util'

/** libpq 18 knows direct TLS and version 3.2. */
const PSQL = [`${import.meta.dirname}/../../.tmp/postgresql/bin/psql`, 'psql'].find(
  program => Number(/\d+/.exec(String(spawnSync(program, ['--version']).stdout))) >= 18,
)
export const psqlMissing = PSQL === undefined

/** Runs `sql` as the user `ann`. `options`: more of libpq's connection string. The promise has the `child`. */
export function runPsql(port: number, options: string, sql: string, password = 'secret') {
  const target = `host=127.0.0.1 port=${port} dbname=postgres user=ann ${options}`
  return promisify(execFile)(PSQL!, ['-XAt', '-c', sql, target], { env: { PGPASSWORD: password } })
}
