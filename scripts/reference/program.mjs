// Loads the package's source into the compiler, and answers questions about its symbols.
import { fileURLToPath } from 'node:url'
// The project's own TypeScript is the native one, which has no stable API yet. ts-morph bundles an older compiler.
import { Project, ts } from 'ts-morph'
import { MAIN_OBJECTS, PAGES } from './pages.mjs'

export const ROOT = fileURLToPath(new URL('../..', import.meta.url))

const project = new Project({ tsConfigFilePath: `${ROOT}tsconfig.json`, skipAddingFilesFromTsConfig: true })
const { paths } = project.getCompilerOptions()
const entryOf = subpath => ROOT + paths[importPathOf(subpath)][0].replace('./', '')
project.addSourceFilesAtPaths(Object.values(PAGES).flatMap(({ subpaths }) => subpaths.map(entryOf)))
project.resolveSourceFileDependencies()

const program = project.getProgram().compilerObject
export const checker = program.getTypeChecker()

export function importPathOf(subpath) {
  return subpath === '.' ? 'tidemark' : `tidemark/${subpath}`
}

/** Follows imports and re-exports. */
export function originalOf(symbol) {
  return symbol.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol
}

/** The public exports of a subpath, sorted by name. */
export function exportsOf(subpath) {
  const source = program.getSourceFile(entryOf(subpath))
  return checker
    .getExportsOfModule(checker.getSymbolAtLocation(source))
    .map(exported => ({ name: exported.name, symbol: originalOf(exported) }))
    .filter(({ symbol }) => !isInternal(symbol))
    .sort((a, b) => (a.name < b.name ? -1 : 1))
}

/** The functions and classes among `exported`, without errors: the names in `first`, then functions, then classes. */
export function callablesOf(exported, first = []) {
  const rank = each => (first.includes(each.name) ? first.indexOf(each.name) : first.length + (isFunction(each) ? 0 : 1))
  return exported.filter(each => isCallable(each) && !isError(each)).sort((a, b) => rank(a) - rank(b))
}

export function declarationOf(symbol) {
  return symbol.valueDeclaration ?? symbol.declarations[0]
}

/** A public getter may have an internal setter. */
export function isInternal(symbol) {
  const getter = symbol.declarations?.find(ts.isGetAccessor)
  if (getter) return ts.getJSDocTags(getter).some(tag => tag.tagName.text === 'internal')
  return symbol.getJsDocTags(checker).some(({ name }) => name === 'internal')
}

export function isOurs(symbol) {
  return symbol.declarations?.every(declaration => {
    const { fileName } = declaration.getSourceFile()
    return fileName.startsWith(`${ROOT}src/`)
  })
}

export function isClass({ symbol }) {
  return (symbol.flags & ts.SymbolFlags.Class) !== 0
}

export function isFunction({ symbol }) {
  return (symbol.flags & ts.SymbolFlags.Function) !== 0
}

export function isCallable(each) {
  return isClass(each) || isFunction(each) || MAIN_OBJECTS.includes(each.name)
}

export function isConstant({ symbol }) {
  return (symbol.flags & ts.SymbolFlags.Variable) !== 0 && !MAIN_OBJECTS.includes(symbol.name)
}

export function isError({ symbol }) {
  if (!isClass({ symbol })) return false
  const bases = type => (type.getBaseTypes?.() ?? []).flatMap(base => [base.symbol?.name, ...bases(base)])
  return bases(checker.getDeclaredTypeOfSymbol(symbol)).includes('Error')
}

export function isMethod(declaration) {
  return ts.isMethodDeclaration(declaration) || ts.isMethodSignature(declaration)
}

export function publicMembers(declaration) {
  return declaration.members.filter(member => {
    const symbol = member.name && checker.getSymbolAtLocation(member.name)
    const hidden = ts.ModifierFlags.Private | ts.ModifierFlags.Protected
    if (ts.getCombinedModifierFlags(member) & hidden || ts.isSetAccessor(member)) return false
    if (ts.isConstructorDeclaration(member)) return !ts.getJSDocTags(member).some(tag => tag.tagName.text === 'internal')
    return symbol && !ts.isPrivateIdentifier(member.name) && !isInternal(symbol)
  })
}

export function isClassOrInterface(declaration) {
  return ts.isClassDeclaration(declaration) || ts.isInterfaceDeclaration(declaration)
}

/** The members of a constant that has an interface's name, such as `Tidemark.open`. */
export function constantMembers(symbol) {
  return symbol.declarations.find(ts.isVariableDeclaration)?.type.members ?? []
}

/** The members that a class or interface has from its bases, unless it overrides them. */
export function inheritedMembers(symbol) {
  const [base] = checker.getBaseTypes(checker.getDeclaredTypeOfSymbol(symbol))
  const declaration = base && isOurs(base.symbol) && base.symbol.declarations.find(isClassOrInterface)
  if (!declaration) return []
  const isInherited = member => !ts.isConstructorDeclaration(member) && !symbol.members.has(member.symbol.escapedName)
  return [...publicMembers(declaration), ...inheritedMembers(base.symbol)].filter(isInherited)
}
