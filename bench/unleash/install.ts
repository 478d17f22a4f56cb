/** Installs Unleash in a folder, and each build of Tidemark below it, from a tarball as a user would. */
import { execFileSync } from 'node:child_process'
import { cpSync, existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'

export const UNLEASH_VERSION = '8.2.0'
const PACKAGES = { 'unleash-server': UNLEASH_VERSION, pg: '8', redis: '5' }

/** An installed build of Tidemark. */
export interface Build {
  readonly version: string
  /** Releases up to 0.10.0 lack `db.replica.pool`. */
  readonly hasTwoPools: boolean
  /** The programs, as paths. */
  readonly app: string
  readonly cli: string
}

export function installUnleash(folder: string): void {
  install(folder, PACKAGES)
}

/** Packs this checkout into the folder, and returns the tarball's path. */
export function packCheckout(folder: string): string {
  const output = npm('.', ['pack', '--pack-destination', folder])
  return join(folder, output.trim().split('\n').at(-1)!)
}

/** Replaces `folder`, which must be inside Unleash's so that the application finds both packages. */
export function installBuild(folder: string, tarball: string): Build {
  rmSync(folder, { recursive: true, force: true })
  install(folder, { tidemark: `file:${resolve(tarball)}` })

  const app = join(folder, 'app.ts')
  cpSync(new URL('./', import.meta.url), folder, { recursive: true })
  const { version } = JSON.parse(readFileSync(join(folder, 'node_modules/tidemark/package.json'), 'utf8'))
  const hasTwoPools = existsSync(join(folder, 'node_modules/tidemark/docs/two-pools.md'))
  return { version, hasTwoPools, app, cli: join(folder, 'node_modules/.bin/tidemark') }
}

function install(folder: string, dependencies: Record<string, string>): void {
  mkdirSync(folder, { recursive: true })
  writeFileSync(join(folder, 'package.json'), JSON.stringify({ type: 'module', private: true, dependencies }))
  npm(folder, ['install', '--prefer-offline', '--no-audit', '--no-fund'])
}

function npm(cwd: string, args: readonly string[]): string {
  return execFileSync('npm', [...args, '--ignore-scripts', '--loglevel=error'], { cwd, encoding: 'utf8', stdio: 'pipe' })
}
