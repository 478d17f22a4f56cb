// Joins the compiled modules into the few files that the package ships. Node loads each module by several system calls, and a
// process that starts for one request pays for all of them.
// `node scripts/bundle.mjs [compiled]`: reads what tsc has compiled, by default dist, and writes its folder `bundle`.
import { chmodSync, readdirSync, readFileSync, realpathSync } from 'node:fs'
import { builtinModules, createRequire } from 'node:module'
import { basename, join, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { build } from 'rolldown'
import { esmExternalRequirePlugin } from 'rolldown/plugins'
import { entryPoints } from './entry-points.mjs'

const root = fileURLToPath(new URL('..', import.meta.url))
const compiled = resolve(root, process.argv[2] ?? 'dist')
const { bin, dependencies, peerDependencies } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'))
/** These stay imports. `libpg-query` is imported only by code into which embed-files.mjs has not put the parser. */
const packages = [...Object.keys({ ...dependencies, ...peerDependencies }), 'libpg-query']

/** The name of each bundle, with its module. */
const input = { [basename(bin.tidemark, '.js')]: join(compiled, 'cli/main.js'), ...entryPoints(compiled, '.js') }

const BUILT_IN_PG = './built-in-pg.js'
const withBuiltInPg = {
  name: 'with-built-in-pg',
  resolveId: id => (id === BUILT_IN_PG ? { id, external: true } : null),
  load: id =>
    id === realpathSync(join(compiled, 'proxy/own-driver.js'))
      ? `import pg from '${BUILT_IN_PG}'; export const ownDriver = () => pg`
      : null,
}

// One build for all entry points: a module that several of them use goes into a shared file. So each class, and each table of a
// module, exists once, and `instanceof` works across entry points.
await build({
  input,
  plugins: [withBuiltInPg],
  platform: 'node',
  external: id => packages.some(name => id === name || id.startsWith(`${name}/`)),
  output: {
    dir: join(compiled, 'bundle'),
    format: 'esm',
    chunkFileNames: 'shared-[name]-[hash].js',
    // A single character such as … makes V8 keep the whole file with two bytes per character.
    charset: 'ascii',
    minifyInternalExports: false,
    // `require('pg')` must stay as it is: by it, an application's bundler finds the driver.
    polyfillRequire: false,
    // The types have the documentation.
    comments: { legal: true, annotation: true, jsdoc: false },
  },
})
chmodSync(join(compiled, 'bundle', basename(bin.tidemark)), 0o755)

// The command and the proxy use these copies, whatever is installed. As dependencies they would burden every user of the library.
await copy('prom-client', 'built-in-prom-client.cjs', 'cjs')
// An ES module that needs nothing but Node, so that an application's bundler can take it along.
await copy('pg', BUILT_IN_PG, 'esm', {
  transform: { define: { 'process.env.NODE_PG_FORCE_NATIVE': 'undefined' } },
  plugins: [
    esmExternalRequirePlugin({ external: [/^node:/, ...builtinModules] }),
    {
      name: 'without-other-runtimes',
      resolveId: id => (['pg-native', 'pg-cloudflare'].includes(id) ? '\0absent' : null),
      load: id => (id === '\0absent' ? 'module.exports = {}' : null),
    },
  ],
})

function copy(peer, file, format, options) {
  return build({
    input: createRequire(import.meta.url).resolve(peer),
    platform: 'node',
    ...options,
    output: {
      file: join(compiled, 'bundle', file),
      format,
      polyfillRequire: false,
      comments: { legal: true, annotation: false, jsdoc: false },
      banner: ({ moduleIds }) => `/*!\n${licencesOf(moduleIds).replaceAll('*/', '* /')}\n*/`,
    },
  })
}

/** The name, version and licence of each package that these modules belong to. Some have their licence in their README. */
function licencesOf(moduleIds) {
  const folders = new Set(moduleIds.flatMap(id => /^.*node_modules[\\/](@[^\\/]+[\\/])?[^\\/]+/.exec(id)?.[0] ?? []))
  const notices = [...folders].sort().map(folder => {
    const read = pattern =>
      readdirSync(folder).flatMap(name => (pattern.test(name) ? readFileSync(join(folder, name), 'utf8') : []))[0]
    const { name, version } = JSON.parse(read(/^package\.json$/))
    const text = read(/^licen[cs]e/i) ?? /^#+ licen[cs]e.*/ims.exec(read(/^readme/i))?.[0]
    if (text === undefined) throw new Error(`${name} has no licence to go with its copy`)
    return `${name} ${version}\n\n${text.trim()}`
  })
  return notices.join('\n\n')
}
