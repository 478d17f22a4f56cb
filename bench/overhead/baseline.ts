/** Other builds of Tidemark, which `--baseline` measures beside this checkout. */
import { execFileSync } from 'node:child_process'
import { cpSync, mkdirSync, readFileSync, rmSync } from 'node:fs'
import { fileURLToPath } from 'node:url'

/** A build, and the programs that import it. */
export interface Build {
  /** `undefined` for this checkout. */
  readonly version: string | undefined
  /** The package's folder. */
  readonly root: URL
  readonly programs: URL
}

export const CHECKOUT: Build = {
  version: undefined,
  root: new URL('../../', import.meta.url),
  programs: new URL('programs/', import.meta.url),
}

/**
 * Unpacks a tarball of `npm pack`, and copies the benchmarks into it. A package can import itself by name, so `tidemark`
 * then means that build. The folder is inside the checkout, so all builds use the same drivers and ORMs.
 */
export function unpackBaseline(tarball: string, index: number): Build {
  const folder = new URL(`../../.tmp/bench-baselines/${index}/`, import.meta.url)
  rmSync(folder, { recursive: true, force: true })
  mkdirSync(folder, { recursive: true })

  execFileSync('tar', ['--extract', '--file', tarball, '--strip-components=1', '--directory', fileURLToPath(folder)])
  cpSync(new URL('../', import.meta.url), new URL('bench/', folder), { recursive: true })

  const { version } = JSON.parse(readFileSync(new URL('package.json', folder), 'utf8')) as { version: string }
  return { version, root: folder, programs: new URL('bench/overhead/programs/', folder) }
}
