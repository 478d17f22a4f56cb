/** A single server of any version of PostgreSQL. `startCluster()` needs 17 or later. */
import { execFileSync } from 'node:child_process'
import { chownSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

const USER = process.getuid?.() === 0 ? { uid: 65_534, gid: 65_534 } : undefined

/** The server listens only on a socket in its folder. */
export function startSinglePostgres(bin: string, settings: Record<string, string> = {}) {
  const folder = mkdtempSync(join(tmpdir(), 'tidemark-single-'))
  if (USER) chownSync(folder, USER.uid, USER.gid)

  const run = (program: string, ...args: string[]) =>
    execFileSync(join(bin, program), args, { ...USER, cwd: folder, stdio: 'ignore' })
  const options = Object.entries(settings).map(([name, value]) => `-c ${name}=${value}`)
  run('initdb', '-D', 'data', '-U', 'postgres', '-A', 'trust', '-E', 'UTF8', '--no-locale', '--no-sync')
  run('pg_ctl', 'start', '-D', 'data', '-l', 'log', '-o', `-F -h '' -k ${folder} -p 5001 ${options.join(' ')}`)

  return {
    config: { host: folder, port: 5_001, user: 'postgres', database: 'postgres' },
    close() {
      run('pg_ctl', 'stop', '-D', 'data', '-m', 'immediate')
      rmSync(folder, { recursive: true })
    },
  }
}
