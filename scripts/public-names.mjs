// Holds the package against the list of its released names, test/released/public-names.txt.
//   node scripts/public-names.mjs [list]         prints the names that are gone, and then fails
//   node scripts/public-names.mjs --add [list]   adds today's names to the list: `npm run public-names`
// A name is an export and a path from there: `.member`, `(0)` for a parameter, `()` for a result, `='text'` for a value.
// The check follows each path through the types. So a type may move or be renamed, as long as programs still find their names.
import { readFileSync, writeFileSync } from 'node:fs'
import { parseArgs } from 'node:util'
import { Project, ts } from 'ts-morph'

const { values, positionals } = parseArgs({ options: { add: { type: 'boolean' } }, allowPositionals: true })
const [list = 'test/released/public-names.txt'] = positionals
const listed = readFileSync(list, 'utf8').split(/\r?\n/).filter(Boolean)

const project = new Project({ tsConfigFilePath: 'tsconfig.json', skipAddingFilesFromTsConfig: true })
const entries = Object.entries(JSON.parse(readFileSync('package.json', 'utf8')).exports)
  .filter(([, { types }]) => types !== undefined)
  .map(([subpath, { types }]) => [subpath, project.addSourceFileAtPath(types.replace(/^\.\/dist(.*)\.d\.ts$/, 'src$1.ts'))])
const checker = project.getTypeChecker().compilerObject

/** Each export, such as `tidemark/postgres:tidemark`, with its symbol. */
const exported = new Map(
  entries.flatMap(([subpath, file]) =>
    checker
      .getExportsOfModule(file.getSymbol().compilerSymbol)
      .map(each => [
        `tidemark${subpath.slice(1)}:${each.name}`,
        each.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(each) : each,
      ])
      .filter(([, symbol]) => isPublic(symbol)),
  ),
)

if (values.add) {
  const names = new Set([...listed, ...todaysNames()])
  writeFileSync(list, `${[...names].sort().join('\n')}\n`)
  console.log(`${names.size - listed.length} names added`)
} else {
  const gone = listed.filter(name => !exists(name))
  console.log([...gone, `${gone.length} of ${listed.length} released names are gone`].join('\n'))
  process.exitCode = gone.length === 0 ? 0 : 1
}

function exists(name) {
  const [start, ...steps] = name.match(/=.*|\(\d*\)|\.?[^.(=]+/g)
  if (!exported.has(start)) return false
  let types = typesOf(exported.get(start))
  for (const step of steps) {
    const next = types.flatMap(stepsFrom).filter(([each]) => each === step)
    if (next.length === 0) return false
    types = next.map(([, type]) => type)
  }
  return true
}

/** The members of a type are listed once: under its own name if it is exported, otherwise where it is met first. */
function todaysNames() {
  const names = new Set(exported.keys())
  const exportedSymbols = new Set(exported.values())
  const met = new Set(exportedSymbols)
  const visit = (name, types, isShallow) => {
    for (const [step, type] of types.flatMap(stepsFrom)) {
      if (!step.startsWith('(')) names.add(name + step)
      if (type === undefined || isShallow) continue
      const fresh = alternativesOf(type).filter(each => {
        const symbol = each.aliasSymbol ?? each.symbol
        // A context is what a database gives its sessions. No program builds one.
        if (symbol?.name.endsWith('Context')) return false
        // An intersection has no symbol, and a method that returns `this` leads back to it.
        if (symbol === undefined && each.isIntersection()) return !met.has(each) && met.add(each)
        return symbol === undefined || (isOurs(symbol) && !met.has(symbol) && met.add(symbol))
      })
      if (!exportedSymbols.has(type.aliasSymbol)) visit(name + step, fresh, false)
    }
  }
  for (const [name, symbol] of exported) {
    // Through these, paths lead on to every part of the core. Only their own members are promised.
    const isShallow = name.startsWith('tidemark/engine:') && exported.get(name.replace('/engine', '')) !== symbol
    visit(name, typesOf(symbol), isShallow || fileOf(symbol).includes('/simulated/'))
  }
  return names
}

function typesOf(symbol) {
  const asType = symbol.flags & ts.SymbolFlags.Type ? [checker.getDeclaredTypeOfSymbol(symbol)] : []
  return symbol.flags & ts.SymbolFlags.Value ? [...asType, checker.getTypeOfSymbol(symbol)] : asType
}

/** Looks through unions, promises and lists. */
function alternativesOf(type) {
  if (type.isUnion()) return type.types.flatMap(alternativesOf)
  const isWrapper = checker.isArrayType(type) || type.symbol?.name === 'Promise'
  return isWrapper ? alternativesOf(checker.getTypeArguments(type)[0]) : [type]
}

/** Each step that a path can take from this type, with the type at which it arrives. */
function stepsFrom(type) {
  return alternativesOf(type).flatMap(each => {
    if (each.isStringLiteral()) return [[`='${each.value}'`]]
    const members = each.getProperties().filter(member => isOurs(member) && isPublic(member) && !/^(#|__)/.test(member.name))
    const signatures = [...each.getCallSignatures(), ...each.getConstructSignatures()].filter(isPublicSignature)
    return [
      ...members.map(member => [`.${member.name}`, checker.getTypeOfSymbol(member)]),
      ...signatures.flatMap(signature => [
        ...signature.parameters.map((parameter, at) => [`(${at})`, checker.getTypeOfSymbol(parameter)]),
        ['()', signature.getReturnType()],
      ]),
    ]
  })
}

function fileOf(symbol) {
  return symbol.declarations?.[0]?.getSourceFile().fileName ?? ''
}

function isOurs(symbol) {
  return fileOf(symbol) !== '' && !fileOf(symbol).includes('/node_modules/')
}

function isPublic(symbol) {
  const hidden = ts.ModifierFlags.Private | ts.ModifierFlags.Protected
  if (symbol.declarations?.some(each => ts.getCombinedModifierFlags(each) & hidden)) return false

  // A public getter may have an internal setter.
  const getter = symbol.declarations?.find(ts.isGetAccessor)
  return getter ? !ts.getJSDocTags(getter).some(tag => tag.tagName.text === 'internal') : isPublicSignature(symbol)
}

function isPublicSignature(signature) {
  return !signature.getJsDocTags(checker).some(({ name }) => name === 'internal')
}
