/**
 * Dependencies point one way (ARCHITECTURE.md): this reads the imports of every source file and holds them against it.
 */
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { builtinModules } from 'node:module'
import { dirname, join, relative, sep } from 'node:path'
import { describe, expect, test } from 'vitest'
import { TidemarkError } from '../src/core/support/errors.ts'

const ROOT = join(import.meta.dirname, '..')
const SRC = join(ROOT, 'src')

interface Import {
  /** Relative to `src`, with slashes. */
  readonly file: string
  /** A file relative to `src`, or the name of a package. */
  readonly target: string
  readonly kind: 'static' | 'type' | 'lazy'
}

const sourcesIn = (directory: string) =>
  readdirSync(directory, { recursive: true, encoding: 'utf8' })
    .map(file => file.split(sep).join('/'))
    .filter(file => file.endsWith('.ts') && !file.endsWith('.test.ts') && !file.endsWith('.d.ts'))
const importsIn = (file: string) => importsOf(file, readFileSync(join(SRC, file), 'utf8'))
const files = sourcesIn(SRC)
const imports = files.flatMap(importsIn)

function importsOf(file: string, source: string): Import[] {
  const code = source.replace(/\/\*[\s\S]*?\*\//g, '').replace(/^\s*\/\/.*$/gm, '')
  const found: Import[] = []
  const add = (specifier: string, kind: Import['kind']) => found.push({ file, target: resolve(file, specifier), kind })
  for (const [, what, specifier] of code.matchAll(/^\s*(?:import|export)\s+([^'";=()]*?)\s*from\s*'([^']+)'/gm)) {
    add(specifier!, isTypeOnly(what!) ? 'type' : 'static')
  }
  for (const [, specifier] of code.matchAll(/^\s*import\s*'([^']+)'/gm)) add(specifier!, 'static')
  for (const [, typeOf, specifier] of code.matchAll(/(typeof\s+)?\bimport\(\s*'([^']+)'/g))
    add(specifier!, typeOf ? 'type' : 'lazy')
  return found
}

/** `type X`, or nothing but `{ type A, type B }`. */
function isTypeOnly(what: string): boolean {
  if (/^type\s/.test(what)) return true
  const names = /^\{([\s\S]*)\}$/
    .exec(what)?.[1]
    ?.split(',')
    .map(name => name.trim())
    .filter(Boolean)
  return names?.every(name => name.startsWith('type ')) ?? false
}

function resolve(file: string, specifier: string): string {
  if (!specifier.startsWith('.')) {
    if (specifier.startsWith('node:') || builtinModules.includes(specifier)) return 'node'
    return specifier
      .split('/')
      .slice(0, specifier.startsWith('@') ? 2 : 1)
      .join('/')
  }
  return relative(SRC, join(SRC, dirname(file), specifier))
    .split(sep)
    .join('/')
}

/** `core`, `http`, `engines/postgres`, …; the index is a layer of its own. */
function layerOf(file: string): string {
  const parts = file.split('/')
  if (parts.length === 1) return 'index'
  return parts[0] === 'engines' ? `engines/${parts[1]}` : parts[0]!
}

const isFile = (target: string) => target.endsWith('.ts')

/** What each layer may use: layers, and packages at run time. Types are free of packages' cost, not of layers. */
const MAY_USE: Record<string, { readonly layers: readonly string[]; readonly packages: readonly string[] }> = {
  core: { layers: [], packages: ['lru-cache'] },
  modes: { layers: ['core'], packages: ['lru-cache'] },
  database: { layers: ['core', 'modes'], packages: [] },
  index: { layers: ['core', 'modes', 'database'], packages: [] },
  'engines/sql': { layers: ['core', 'modes', 'database'], packages: [] },
  'engines/mysql': { layers: ['core', 'modes', 'database', 'engines/sql'], packages: ['mysql2', 'lru-cache'] },
  'engines/postgres': { layers: ['core', 'modes', 'database', 'engines/sql'], packages: ['pg', 'libpg-query', 'lru-cache'] },
  http: { layers: ['core', 'modes', 'database'], packages: ['on-headers', '@opentelemetry/api'] },
  orm: { layers: ['core', 'modes', 'database', 'engines/sql', 'engines/postgres', 'engines/mysql'], packages: [] },
  stores: { layers: ['core', 'modes', 'database'], packages: [] },
  observe: { layers: ['core', 'modes', 'database'], packages: ['prom-client', '@opentelemetry/api'] },
  dashboard: { layers: ['core', 'modes', 'database'], packages: [] },
  proxy: { layers: ['core', 'modes', 'database', 'engines/sql', 'engines/postgres'], packages: ['lru-cache'] },
  testing: { layers: ['core', 'modes', 'database'], packages: ['pg', 'mysql2'] },
  // A run puts all of it to work, as an application and its users would.
  verify: {
    layers: ['core', 'modes', 'database', 'engines/sql', 'engines/postgres', 'engines/mysql', 'http', 'proxy', 'testing'],
    packages: [],
  },
}
const DRIVERS = ['pg', 'mysql2']
const ENGINE_ROOMS = ['statement', 'server', 'driver', 'connections', 'send', 'pool', 'tables', 'admin']
/** The folders of `engines/sql`, from the ground up. Its `admin` and the files at its top may use all of them. */
const SQL_FOLDERS = ['statement', 'options', 'connections', 'tables', 'state', 'send', 'pool', 'sessions', 'config']
/** The folders of `engines/postgres`, from the ground up. The files at its top are not ranked. */
const POSTGRES_FOLDERS = [
  'statement/parser',
  'statement/text',
  'statement/catalog',
  'statement/verdict',
  'statement/watch',
  'statement',
  'server/wal',
  'server/grants',
  'server/settings',
  'server',
  'server/patroni',
  'driver',
  'driver/config',
  'driver/cursors',
  'driver/clients',
  'driver/own',
  'tables',
  'connections/identify',
  'connections/application',
  'connections/internal',
  'connections',
  'send/settings',
  'send/pooler',
  'send',
  'pool',
  'regions',
  'admin',
]
/** The build puts it into the package: `scripts/embed-files.mjs`. */
const EMBEDDED = 'libpg-query'
/** Only this folder may import everything. Nothing may import it. */
const TOP = 'cli'
/** The rooms of the core, from the ground up: each stands on those before it only. ARCHITECTURE.md says what each is for. */
const ROOMS = [
  'support',
  'context',
  'time',
  'position',
  'events',
  'node',
  'gtid',
  'failover',
  'cluster',
  'fairness',
  'routing',
  'walk',
  'engine',
  'execution',
  'seam',
  'latest',
  'read',
  'write',
  'transaction',
  'notices',
  'topology',
]
/** The folders of `modes`, from the ground up, with two files that only some of them may use. Its other files may use all. */
const MODE_FOLDERS = [
  'strategies',
  'quorum',
  'dry-run',
  'bookmarks',
  'session-cache',
  'sessions/token',
  'sessions/needs',
  'sessions/store',
  'sessions/notices',
  'sessions/floors',
  'sessions/state',
  'sessions/session',
  'sessions/fences',
  'regions',
  'commit-wait',
  'mode-context.ts',
  'caches',
  'options.ts',
  'sessions',
  'order',
  'commits',
  '.',
]

const PACKAGE = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8')) as {
  readonly dependencies: Record<string, string>
}

describe('the reader of imports', () => {
  test('distinguishes static, type and lazy imports', () => {
    const source = `
      import a, { type B } from 'a'
      import type c from 'c'
      import { type D, type E } from './d.ts'
      import { type F, g } from '../g.ts'
      export { h } from '@scope/h/deep'
      export type { I } from './i.ts'
      import 'j'
      import {
        k,
      } from 'k'
      const l = await import('l')
      let m: typeof import('m')
      // import n from 'n'
      /* import o from 'o' */
    `
    expect(importsOf('http/x.ts', source).map(({ target, kind }) => `${kind} ${target}`)).toEqual([
      'static a',
      'type c',
      'type http/d.ts',
      'static g.ts',
      'static @scope/h',
      'type http/i.ts',
      'static k',
      'static j',
      'lazy l',
      'type m',
    ])
  })

  test('finds what there is', () => {
    expect(files.length).toBeGreaterThan(50)
    expect(imports.length).toBeGreaterThan(200)
    for (const { file, target } of imports.filter(each => isFile(each.target))) {
      expect(files.includes(target), `${file} imports ${target}, which is not there`).toBe(true)
    }
  })
})

test('every layer is known, and uses only the layers below it', () => {
  const wrong = imports
    .filter(({ target }) => isFile(target))
    .map(({ file, target }) => ({ file, target, from: layerOf(file), to: layerOf(target) }))
    .filter(({ from, to }) => from !== to && from !== TOP && !MAY_USE[from]?.layers.includes(to))
  expect(wrong.map(({ file, target }) => `${file} imports ${target}`)).toEqual([])
  expect(files.map(layerOf).filter(layer => layer !== TOP && MAY_USE[layer] === undefined)).toEqual([])
})

test('the core is made of rooms, each of which uses only those below it', () => {
  const roomOf = (file: string) => ROOMS.indexOf(file.split('/')[1]!)
  const core = files.filter(file => layerOf(file) === 'core')
  expect(core.filter(file => file.split('/').length !== 3 || roomOf(file) < 0)).toEqual([])
  const wrong = imports.filter(
    ({ file, target }) => core.includes(file) && core.includes(target) && roomOf(target) > roomOf(file),
  )
  expect(wrong.map(({ file, target }) => `${file} imports ${target}`)).toEqual([])
})

test('the modes are in folders, each of which uses only those before it', () => {
  const modes = files.filter(file => layerOf(file) === 'modes')
  const placeOf = (file: string) => {
    const path = file.slice('modes/'.length)
    return MODE_FOLDERS.includes(path) ? path : dirname(path)
  }
  const rankOf = (file: string) => MODE_FOLDERS.indexOf(placeOf(file))
  expect(new Set(modes.map(placeOf))).toEqual(new Set(MODE_FOLDERS))

  const wrong = imports.filter(
    ({ file, target }) => modes.includes(file) && modes.includes(target) && rankOf(target) > rankOf(file),
  )
  expect(wrong.map(({ file, target }) => `${file} imports ${target}`)).toEqual([])
})

test('no folder has twenty source files', () => {
  const heaps = Map.groupBy(files, dirname)
    .entries()
    .filter(([, inside]) => inside.length >= 20)
  expect([...heaps.map(([folder]) => folder)]).toEqual([])
})

test('every layer uses only its own packages', () => {
  const wrong = imports
    .filter(({ target, kind }) => !isFile(target) && target !== 'node' && kind !== 'type')
    .filter(({ file, target }) => layerOf(file) !== TOP && !MAY_USE[layerOf(file)]?.packages.includes(target))
  expect(wrong.map(({ file, target }) => `${file} imports ${target}`)).toEqual([])
})

test('the core knows no driver and no framework, not even their types', () => {
  const packages = imports.filter(({ file, target }) => layerOf(file) === 'core' && !isFile(target)).map(({ target }) => target)
  expect(new Set(packages)).toEqual(new Set(['node', 'lru-cache']))
})

test('the stores know their clients by shape only', () => {
  const packages = imports.filter(({ file, target }) => layerOf(file) === 'stores' && !isFile(target)).map(({ target }) => target)
  expect(new Set(packages)).toEqual(new Set(['node']))
})

test('nothing is imported in a circle, not even types', () => {
  const simulator = ['sim', 'simulated'].flatMap(folder =>
    sourcesIn(join(ROOT, 'proof', folder)).map(file => `../proof/${folder}/${file}`),
  )
  const graph = new Map<string, string[]>()
  for (const { file, target } of [...imports, ...simulator.flatMap(importsIn)]) {
    if (isFile(target)) graph.set(file, [...(graph.get(file) ?? []), target])
  }
  const done = new Set<string>()
  const circles: string[] = []
  const visit = (file: string, path: readonly string[]) => {
    if (path.includes(file)) circles.push([...path.slice(path.indexOf(file)), file].join(' > '))
    if (done.has(file) || path.includes(file)) return
    for (const next of graph.get(file) ?? []) visit(next, [...path, file])
    done.add(file)
  }
  for (const file of graph.keys()) visit(file, [])
  expect(circles).toEqual([])
})

describe.each([
  ['postgres', ['regions']],
  ['mysql', []],
])('the engine %s', (engine, further) => {
  const roomOf = (file: string) => new RegExp(`^engines/${engine}/([^/]+)/`).exec(file)?.[1]

  test('has the same rooms as the others', () => {
    expect(new Set(files.flatMap(file => roomOf(file) ?? []))).toEqual(new Set([...ENGINE_ROOMS, ...further]))
  })

  test('knows statements and servers without a driver, not even its types', () => {
    const reached = new Set(files.filter(file => ['statement', 'server'].includes(roomOf(file) ?? '')))
    expect(reached.size).toBeGreaterThan(5)
    for (const each of reached) for (const { file, target } of imports) if (file === each && isFile(target)) reached.add(target)
    const wrong = imports.filter(({ file, target }) => reached.has(file) && DRIVERS.includes(target))
    expect(wrong.map(({ file, target }) => `${file} imports ${target}`)).toEqual([])
  })
})

test('what the engines share is in folders, each of which uses only those before it', () => {
  const shared = files.filter(file => layerOf(file) === 'engines/sql')
  const folderOf = (file: string) => /^engines\/sql\/([^/]+)\//.exec(file)?.[1]
  const rankOf = (file: string) => [...SQL_FOLDERS, undefined, 'admin'].indexOf(folderOf(file))
  expect(new Set(shared.flatMap(file => folderOf(file) ?? []))).toEqual(new Set([...SQL_FOLDERS, 'admin']))

  const wrong = imports.filter(
    ({ file, target }) => shared.includes(file) && shared.includes(target) && rankOf(target) > rankOf(file),
  )
  expect(wrong.map(({ file, target }) => `${file} imports ${target}`)).toEqual([])
})

test.each([
  ['engines/postgres', POSTGRES_FOLDERS],
  ['engines/mysql/connections', ['catalog', 'identify', 'application']],
  ['cli/demo', ['web', 'policies', 'photos', 'cluster', 'regions']],
  ['proxy/client', ['state', 'route']],
  ['orm/attach', ['contract', 'settings', 'hooks', 'readers', 'engines']],
])('each folder of %s uses only those before it', (parent, names) => {
  const folders = names.map(name => `${parent}/${name}`)
  const inside = files.filter(file => dirname(file).startsWith(`${parent}/`))
  const rankOf = (file: string) => folders.indexOf(dirname(file))
  expect(new Set(inside.map(dirname))).toEqual(new Set(folders))

  const wrong = imports.filter(({ file, target }) => inside.includes(file) && rankOf(target) > rankOf(file))
  expect(wrong.map(({ file, target }) => `${file} imports ${target}`)).toEqual([])
})

test('what the engines share knows no driver, not even its types', () => {
  expect(imports.filter(({ file, target }) => layerOf(file) === 'engines/sql' && DRIVERS.includes(target))).toEqual([])
})

test('only the room of the driver uses private members of pg', () => {
  const fields = 'parsedStatements|submittedNamedStatements|connectionParameters|readyForQuery|secretKey|processID|pipeline|Query'
  const use = new RegExp(
    [
      String.raw`\._[a-z]\w*`,
      // `clientConfig.pipeline` is a public option, and a checkout is Tidemark's own object.
      String.raw`(?<!Config|[cC]heckout)\.(?:${fields})\b`,
      String.raw`(?:connection|client)[?!]?\.connection\b`,
      String.raw`Reflect\.get\([^)]*'`,
      String.raw`\{[^{}]*\b(?:${fields})\b[^{}]*\} = (?:connection|client)\b`,
    ].join('|'),
    'g',
  )
  const uses = files
    .filter(file => file.startsWith('engines/postgres/'))
    .flatMap(file => (readFileSync(join(SRC, file), 'utf8').match(use) ?? []).map(found => `${file}: ${found}`))
  const isInRoom = (found: string) => found.startsWith('engines/postgres/driver/')
  expect(uses.filter(isInRoom).length).toBeGreaterThan(20)
  expect(uses.filter(found => !isInRoom(found))).toEqual([])
})

test('no entry point loads a package that may not be installed', () => {
  const { paths } = JSON.parse(readFileSync(join(ROOT, 'tsconfig.json'), 'utf8')).compilerOptions
  const entries = [
    ...Object.values<string[]>(paths)
      .flat()
      .map(source => source.replace('./src/', '')),
    'cli/main.ts',
  ]
  expect(entries.length).toBeGreaterThan(5)
  expect(entries.filter(entry => !existsSync(join(SRC, entry)))).toEqual([])
  const loaded = new Set<string>()
  const load = (file: string) => {
    if (loaded.has(file)) return
    loaded.add(file)
    for (const each of imports) if (each.file === file && each.kind === 'static' && isFile(each.target)) load(each.target)
  }
  for (const entry of entries) load(entry)
  const wrong = imports
    .filter(({ file, target, kind }) => loaded.has(file) && kind === 'static' && !isFile(target) && target !== 'node')
    .filter(({ target }) => PACKAGE.dependencies[target] === undefined && target !== EMBEDDED)
  expect(wrong.map(({ file, target }) => `${file} imports ${target}`)).toEqual([])
})

test('errors are called as their classes are, which is derived from their codes', () => {
  const errors = files.flatMap(file => [
    ...readFileSync(join(SRC, file), 'utf8').matchAll(/class (\w+) extends TidemarkError \{\s+declare readonly code: '(\w+)'/g),
  ])
  expect(errors.length).toBeGreaterThan(10)
  for (const [, name, code] of errors) expect(new TidemarkError(code!, '').name).toBe(name)
})

test('the history checker imports nothing from the code that it checks', () => {
  const its = imports.filter(({ file }) => file.startsWith('testing/history/'))
  expect(its.length).toBeGreaterThan(20)
  // The check of options is allowed: the checker does not judge it.
  const known = ['node', 'core/support/options.ts', 'core/support/kinds.ts', 'core/support/describe-value.ts']
  const foreign = its.filter(({ target }) => !known.includes(target) && !target.startsWith('testing/history/'))
  expect(foreign.map(({ file, target }) => `${file} imports ${target}`)).toEqual([])
})
