// Builds dist: compiles, embeds the files that the code reads, and bundles the code and its types.
// `--if-changed` does nothing if dist was built from the same sources. The script `prepare` uses it. npm runs `prepare` for an
// installation from git, but also for `npm ci`, `npm pack` and `npx tidemark` in a checkout.
import { execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { existsSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'

process.chdir(fileURLToPath(new URL('..', import.meta.url)))
const INPUTS = [
  'src',
  'scripts',
  'examples/regions/converge.sql',
  'package.json',
  'package-lock.json',
  'tsconfig.json',
  'tsconfig.build.json',
]
const STAMP = 'dist/.built-from'

const hash = createHash('sha256')
for (const file of INPUTS.filter(existsSync).flatMap(filesIn)) hash.update(`${file}\0`).update(readFileSync(file))
const sources = hash.digest('hex')

if (!(process.argv.includes('--if-changed') && existsSync(STAMP) && readFileSync(STAMP, 'utf8') === sources)) {
  rmSync('dist', { recursive: true, force: true })
  run('node_modules/typescript/bin/tsc', '-p', 'tsconfig.build.json')
  run('scripts/embed-files.mjs')
  run('scripts/bundle.mjs')
  run('scripts/bundle-types.mjs')
  writeFileSync(STAMP, sources)
}

function filesIn(path) {
  if (!statSync(path).isDirectory()) return [path]
  return readdirSync(path)
    .sort()
    .flatMap(name => filesIn(join(path, name)))
}

/** Ends the build if the program fails. The program prints to the standard error: `npm pack --json` owns the standard output. */
function run(...args) {
  try {
    execFileSync(process.execPath, args, { stdio: ['ignore', 2, 2] })
  } catch {
    console.error(`The build failed in ${args[0]}. It needs the development dependencies: npm ci`)
    process.exit(1)
  }
}
