// The package's entry points. package.json lists them, and `paths` in tsconfig.json names the source of each.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'

const readJson = name => JSON.parse(readFileSync(new URL(`../${name}`, import.meta.url), 'utf8'))

/** By the name of each entry point's bundle, its file with this `extension` in the folder `compiled`, which tsc has written. */
export function entryPoints(compiled, extension) {
  const { paths } = readJson('tsconfig.json').compilerOptions
  const modules = Object.entries(readJson('package.json').exports).filter(([subpath]) => subpath !== './package.json')

  const files = modules.map(([subpath, targets]) => {
    const name = subpath === '.' ? 'index' : subpath.slice(2)
    const expected = JSON.stringify({ types: `./dist/bundle/${name}.d.ts`, default: `./dist/bundle/${name}.js` })
    if (JSON.stringify(targets) !== expected) throw new Error(`package.json: exports["${subpath}"] must be ${expected}`)

    const [source] = paths[`tidemark${subpath.slice(1)}`]
    return [name, join(compiled, source.replace('./src/', '').replace(/\.ts$/, extension))]
  })
  return Object.fromEntries(files)
}
