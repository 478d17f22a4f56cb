// Writes docs/reference from the types and the comments of everything that the package exports: `npm run docs:reference`.
// Fails when an option has no description, or an optional number or flag names no default. `--check` writes nothing, and fails when a
// page is out of date.
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
// The project's own TypeScript is the native one, which has no stable API yet. This package brings an older compiler along.
import { Project, ts } from 'ts-morph'

const ROOT = fileURLToPath(new URL('..', import.meta.url))
const OUTPUT = `${ROOT}docs/reference/`

/** One page each, with the subpaths of the package that it describes, and the names that come first there. */
const PAGES = {
  postgres: {
    title: 'Connect, read and write',
    subpaths: ['postgres', 'prisma'],
    first: ['tidemark', 'Tidemark', 'PostgresSession'],
  },
  mysql: { title: 'MySQL and MariaDB', subpaths: ['mysql'], first: ['tidemark', 'Tidemark', 'MysqlSession'] },
  adapters: { title: 'Knex and Sequelize', subpaths: ['knex', 'sequelize'], first: ['attach'] },
  proxy: { title: 'The proxy within a Node process', subpaths: ['proxy'], first: ['startProxy'] },
  strategies: { title: 'Sessions, statistics, strategies, caches and errors', subpaths: ['.'], first: ['Session'] },
  http: { title: 'HTTP', subpaths: ['express', 'fastify', 'hono', 'koa', 'next', 'node', 'fetch', 'websocket', 'http'] },
  'redis-stores': { title: 'Stores in Redis', subpaths: ['redis-stores'] },
  observe: { title: 'Metrics, alerts and the dashboard', subpaths: ['observe', 'dashboard'] },
  testing: { title: 'Clusters and checks for tests', subpaths: ['testing'], first: ['startCluster', 'Cluster'] },
  engine: { title: 'For authors of engines', subpaths: ['engine'] },
}

/** The options of the manual's first pages come first in their tables. */
const FIRST_OPTIONS = ['primary', 'replicas', 'url', 'secret', 'user', 'guarantee', 'useReplicas', 'pool', 'store', 'deferBegin']

const project = new Project({ tsConfigFilePath: `${ROOT}tsconfig.json`, skipAddingFilesFromTsConfig: true })
const { paths } = project.getCompilerOptions()
const entryOf = subpath => ROOT + paths[subpath === '.' ? 'tidemark' : `tidemark/${subpath}`][0].replace('./', '')
project.addSourceFilesAtPaths(Object.values(PAGES).flatMap(({ subpaths }) => subpaths.map(entryOf)))
project.resolveSourceFileDependencies()
const program = project.getProgram().compilerObject
const checker = program.getTypeChecker()
const printer = ts.createPrinter({ removeComments: true })
const problems = new Set()

/** The symbols that have a heading or a link. See `labelOf`. */
const labels = new Map()

/** Where each exported name is described: the page and the heading. The first page that exports a name has it. */
const places = new Map()
for (const [page, { subpaths }] of Object.entries(PAGES)) {
  for (const each of subpaths.flatMap(exportsOf)) {
    const anchor = isError(each) ? 'errors' : isConstant(each) ? 'constants' : labelOf(each.symbol)
    if (!places.has(each.symbol)) places.set(each.symbol, { page, anchor })
  }
}

/** The pages of the folder that this script does not write, with their titles. */
const WRITTEN = { 'metrics.md': 'Metrics and events', 'verify.md': 'A run of `tidemark verify`', 'histories.md': 'Histories' }

const drafts = new Map(Object.entries(PAGES).map(([page, about]) => [`${page}.md`, pageOf(page, about)]))
drafts.set('README.md', contents())
const pages = withAnchors(drafts)

if (problems.size > 0) {
  console.error([...problems].join('\n'))
  process.exitCode = 1
} else if (process.argv.includes('--check')) {
  const stale = [...pages].filter(([file, text]) => !existsSync(OUTPUT + file) || readFileSync(OUTPUT + file, 'utf8') !== text)
  if (stale.length > 0) {
    console.error(`out of date: ${stale.map(([file]) => `docs/reference/${file}`).join(', ')}. Run npm run docs:reference.`)
    process.exitCode = 1
  }
} else {
  mkdirSync(OUTPUT, { recursive: true })
  for (const file of readdirSync(OUTPUT)) if (!pages.has(file) && !(file in WRITTEN)) rmSync(OUTPUT + file)
  for (const [file, text] of pages) writeFileSync(OUTPUT + file, text)
}

/**
 * Stands for a symbol's anchor until all pages are drafted. The name alone does not give the anchor, because GitHub numbers
 * headings that collide, such as the function `tidemark` and the class `Tidemark`.
 */
function labelOf(symbol) {
  if (!labels.has(symbol)) labels.set(symbol, `⟦${labels.size}⟧`)
  return labels.get(symbol)
}

/** Replaces the labels in links by anchors, and removes them from the headings. */
function withAnchors(drafts) {
  const anchors = new Map([...drafts].map(([file, text]) => [file, anchorsByLabel(text)]))
  const resolve = (file, text) =>
    text
      .replaceAll(/\(([\w.-]*)#(⟦\d+⟧)\)/g, (_, target, label) => `(${target}#${anchors.get(target || file).get(label)})`)
      .replaceAll(/⟦\d+⟧/g, '')
  return new Map([...drafts].map(([file, text]) => [file, resolve(file, text)]))
}

function anchorsByLabel(text) {
  const anchors = new Map()
  const uses = new Map()
  for (const [, heading, label] of text.matchAll(/^#+ (.+?)(⟦\d+⟧)?$/gm)) {
    const slug = heading
      .toLowerCase()
      .replaceAll(/[^\w -]/g, '')
      .replaceAll(' ', '-')
    const earlier = uses.get(slug) ?? 0
    uses.set(slug, earlier + 1)
    if (!anchors.has(label)) anchors.set(label, earlier === 0 ? slug : `${slug}-${earlier}`)
  }
  return anchors
}

function contents() {
  const rows = Object.entries(PAGES).map(([page, { title, subpaths }]) => {
    const names = subpaths
      .flatMap(exportsOf)
      .filter(isCallable)
      .map(({ name, symbol }) => linkTo(symbol, name))
    return `| [${title}](${page}.md) | ${subpaths.map(importOf).join(', ')} | ${[...new Set(names)].join(', ')} |`
  })
  return `${[
    '# Reference',
    'Every function and class of the package, with every option and its default. Made from the types by `npm run docs:reference`.',
    ['| page | import from | functions and classes |', '|---|---|---|', ...rows].join('\n'),
    Object.entries(WRITTEN)
      .map(([file, title]) => `- [${title}](${file})`)
      .join('\n'),
    '[Errors](../errors.md) has every error code. [How it works](../advanced/how-it-works.md#glossary) explains the words *position*, *fence*, *rung* and *ladder*.',
    'Times are in milliseconds. The [guides](../README.md) say when to use which.',
  ].join('\n\n')}\n`
}

function importOf(subpath) {
  return subpath === '.' ? '`tidemark`' : `\`tidemark/${subpath}\``
}

function pageOf(page, { title, subpaths, first = [] }) {
  const shown = new Set()
  const sections = subpaths.flatMap(subpath => {
    const own = exportsOf(subpath).filter(({ symbol }) => places.get(symbol).page === page)
    const errors = own.filter(isError)
    const rank = each => (first.includes(each.name) ? first.indexOf(each.name) : first.length + (isFunction(each) ? 0 : 1))
    const callable = own.filter(each => isCallable(each) && !isError(each)).sort((a, b) => rank(a) - rank(b))
    // These come first: what they show of types is not shown again.
    const sections = callable.flatMap(each => (isFunction(each) ? functionSection : classSection)(each, { page, shown }))
    const constants = own.filter(isConstant).map(each => constantLine(each, page))
    const types = own.filter(each => !isCallable(each) && !isConstant(each) && !shown.has(each.symbol))
    const others = types.flatMap(each => typeSection(each, page))
    return [
      `## ${importOf(subpath)}`,
      ...sections,
      ...(errors.length > 0
        ? [
            '### Errors',
            '[Errors](../errors.md) says what to do about each.',
            errors.map(each => errorLine(each, page)).join('\n'),
          ]
        : []),
      ...(constants.length > 0 ? ['### Constants', constants.join('\n')] : []),
      ...others,
    ]
  })
  const parts = subpaths.map(importOf).map(name => `[${name}](#${name.replaceAll(/[`/]/g, '')})`)
  const index = parts.length > 1 ? [`On this page: ${parts.join(', ')}.`] : []
  return `${[`# ${title}`, '[All pages](README.md). Made from the types by `npm run docs:reference`.', ...index, ...sections.filter(Boolean)].join('\n\n')}\n`
}

function exportsOf(subpath) {
  const source = program.getSourceFile(entryOf(subpath))
  return checker
    .getExportsOfModule(checker.getSymbolAtLocation(source))
    .map(exported => ({
      name: exported.name,
      symbol: exported.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported,
    }))
    .filter(({ symbol }) => !isInternal(symbol))
    .sort((a, b) => (a.name < b.name ? -1 : 1))
}

/** A public getter may have an internal setter. */
function isInternal(symbol) {
  const getter = symbol.declarations?.find(ts.isGetAccessor)
  if (getter) return ts.getJSDocTags(getter).some(tag => tag.tagName.text === 'internal')
  return symbol.getJsDocTags(checker).some(({ name }) => name === 'internal')
}

function isClass({ symbol }) {
  return (symbol.flags & ts.SymbolFlags.Class) !== 0
}

function isFunction({ symbol }) {
  return (symbol.flags & ts.SymbolFlags.Function) !== 0
}

function isCallable(each) {
  return isClass(each) || isFunction(each)
}

function isConstant({ symbol }) {
  return (symbol.flags & ts.SymbolFlags.Variable) !== 0
}

function isError({ symbol }) {
  if (!isClass({ symbol })) return false
  const bases = type => (type.getBaseTypes?.() ?? []).flatMap(base => [base.symbol?.name, ...bases(base)])
  return bases(checker.getDeclaredTypeOfSymbol(symbol)).includes('Error')
}

function functionSection({ name, symbol }, place) {
  const declaration = symbol.declarations.find(each => ts.isFunctionDeclaration(each))
  return [
    `### ${name}${labelOf(symbol)}`,
    `\`${name}${signatureOf(declaration)}\``,
    ...proseOf(symbol, place.page),
    ...optionTables(declaration.parameters, place),
  ]
}

function classSection({ name, symbol }, place) {
  const declaration = symbol.declarations.find(ts.isClassDeclaration)
  const members = [...publicMembers(declaration), ...inheritedMembers(symbol)]
  const lines = members.filter(member => !isMethod(member)).map(member => memberLine(member, place.page))
  const methods = methodSections(name, members.filter(isMethod), place.page)
  const body = [lines.join('\n'), ...methods].map(text => instantiated(text, symbol))
  const parameters = members.flatMap(member => [...(member.parameters ?? [])])
  return [`### ${name}${labelOf(symbol)}`, ...proseOf(symbol, place.page), ...body, ...optionTables(parameters, place)]
}

function isMethod(declaration) {
  return ts.isMethodDeclaration(declaration) || ts.isMethodSignature(declaration)
}

/** A heading for each method, so that it has an anchor. Overloads share their heading. */
function methodSections(owner, declarations, page) {
  const names = new Set(declarations.map(each => each.name.getText()))
  return [...names].flatMap(name => {
    const all = declarations.filter(each => each.name.getText() === name)
    const overloads = all.filter(each => each.body === undefined)
    const signatures = (overloads.length > 0 ? overloads : all).map(each => {
      const isStatic = ts.getCombinedModifierFlags(each) & ts.ModifierFlags.Static
      return codeOf(`${isStatic ? 'static ' : ''}${name}${each.questionToken ? '?' : ''}${signatureOf(each)}`)
    })

    const heading = name.startsWith('[') ? `#### \`${owner}${name}()\`` : `#### ${owner}.${name}()`
    return [heading, ...signatures, ...proseOf(checker.getSymbolAtLocation(all[0].name), page)]
  })
}

/** The members that a class has from its base classes, unless it overrides them. */
function inheritedMembers(symbol) {
  const [base] = checker.getBaseTypes(checker.getDeclaredTypeOfSymbol(symbol))
  const declaration = base && isOurs(base.symbol) && base.symbol.declarations.find(ts.isClassDeclaration)
  if (!declaration) return []
  const isInherited = member => !ts.isConstructorDeclaration(member) && !symbol.members.has(member.symbol.escapedName)
  return [...publicMembers(declaration), ...inheritedMembers(base.symbol)].filter(isInherited)
}

/** The base classes of SQL engines take their types as one parameter. Puts the engine's type in the place of `T['name']`. */
function instantiated(line, symbol) {
  return line.replaceAll(/\bT\['(\w+)'\]/g, (_, name) => {
    const [types] = checker.getTypeArguments(checker.getBaseTypes(checker.getDeclaredTypeOfSymbol(symbol))[0])
    return types.getProperty(name).declarations[0].type.getText()
  })
}

function publicMembers(declaration) {
  return declaration.members.filter(member => {
    const symbol = member.name && checker.getSymbolAtLocation(member.name)
    const hidden = ts.ModifierFlags.Private | ts.ModifierFlags.Protected
    if (ts.getCombinedModifierFlags(member) & hidden || ts.isSetAccessor(member)) return false
    if (ts.isConstructorDeclaration(member)) return !ts.getJSDocTags(member).some(tag => tag.tagName.text === 'internal')
    return symbol && !ts.isPrivateIdentifier(member.name) && !isInternal(symbol)
  })
}

function memberLine(member, page) {
  if (ts.isConstructorDeclaration(member)) {
    return `- \`new ${member.parent.name.text}${parametersOf(member)}\``
  }
  const isStatic = ts.getCombinedModifierFlags(member) & ts.ModifierFlags.Static
  const owner = isStatic ? `${member.parent.name.text}.` : ''
  const symbol = checker.getSymbolAtLocation(member.name)
  return listItem(`${owner}${member.name.getText()}${typeSuffix(member, symbol)}`, symbol, page)
}

/** Keeps the comment's paragraphs, lists and examples. */
function listItem(code, symbol, page) {
  const text = [`\`${code}\``, ...proseOf(symbol, page)].join(': ')
  return `- ${text.replaceAll(/\n(?=.)/g, '\n  ')}`
}

function errorLine({ name, symbol }, page) {
  const declaration = symbol.declarations.find(ts.isClassDeclaration)
  const code = declaration.members.find(member => member.name?.getText() === 'code')?.type?.getText()
  const fields = publicMembers(declaration).filter(member => ts.isPropertyDeclaration(member) && member.name.getText() !== 'code')
  const names = fields.map(field => `\`${field.name.getText()}\``).join(', ')
  const about = [
    code?.startsWith("'") ? `\`${code.slice(1, -1)}\`.` : '',
    inline(commentOf(symbol), page),
    names && `Fields: ${names}.`,
  ]
  return `- **\`${name}\`** ${about.filter(Boolean).join(' ')}`
}

function constantLine({ name, symbol }, page) {
  return `- ${[`**\`${name}\`**`, inline(commentOf(symbol), page)].filter(Boolean).join(': ')}`
}

function typeSection({ name, symbol }, page) {
  const declaration = symbol.declarations[0]
  const heading = [`### ${name}${labelOf(symbol)}`, ...proseOf(symbol, page)]
  if (ts.isInterfaceDeclaration(declaration)) {
    const properties = checker
      .getDeclaredTypeOfSymbol(symbol)
      .getProperties()
      .filter(each => isOurs(each) && !isInternal(each) && !each.name.startsWith('#'))
    const isOptions = isNamedAsOptions(name)
    if (isOptions) return [...heading, tableOf(properties, page)]

    const fields = properties.filter(property => !property.declarations.some(isMethod))
    const methods = properties.flatMap(property => property.declarations.filter(isMethod))
    return [...heading, fields.map(field => propertyLine(field, page)).join('\n'), ...methodSections(name, methods, page)]
  }
  if (declaration.type?.operator === ts.SyntaxKind.KeyOfKeyword) {
    const keys = checker.getTypeAtLocation(declaration.type.type).getProperties()
    return [...heading, codeOf(keys.map(key => `'${key.name}'`).join(' | '))]
  }
  return [...heading, ts.isTypeAliasDeclaration(declaration) ? codeOf(textOf(declaration.type)) : '']
}

/** An object within an object gets a line for each of its properties, if they have comments. */
function propertyLine(property, page, owner = '') {
  const declaration = property.valueDeclaration ?? property.declarations[0]
  const name = `${owner}${declaration.name.getText()}${declaration.questionToken ? '?' : ''}`
  if (isMethod(declaration)) {
    return listItem(name + signatureOf(declaration), property, page)
  }
  const inner =
    declaration.type && ts.isTypeLiteralNode(declaration.type) ? declaration.type.members.map(each => each.symbol) : []
  if (!inner.some(commentOf)) return listItem(name + typeSuffix(declaration, property), property, page)
  const own = commentOf(property) === '' ? [] : [listItem(name, property, page)]
  return [...own, ...inner.filter(each => !isInternal(each)).map(each => propertyLine(each, page, `${name}.`))].join('\n')
}

/** The tables of all options that these parameters take, also of options within options. Each stands once on a page. */
function optionTables(parameters, { page, shown }) {
  const found = []
  const elsewhere = new Set()
  const visit = (type, isParameter = false) => {
    for (const each of type.isUnion() || (type.isIntersection() && !type.aliasSymbol) ? type.types : [type]) {
      const symbol = each.aliasSymbol ?? each.symbol
      if (!symbol || !isOurs(symbol) || !isNamedAsOptions(symbol.name)) continue
      if (shown.has(symbol)) {
        if (isParameter) elsewhere.add(`[\`${symbol.name}\`](#${labelOf(symbol)})`)
        continue
      }
      shown.add(symbol)
      const properties = each.getProperties().filter(property => isOurs(property) && !isInternal(property))
      found.push([`#### ${symbol.name}${labelOf(symbol)}`, ...proseOf(symbol, page), tableOf(properties, page)])
      for (const property of properties) {
        const own = checker.getNonNullableType(checker.getTypeOfSymbol(property))
        visit(own)
        const [element] = checker.isArrayType(own) ? checker.getTypeArguments(own) : []
        if (element) visit(element)
      }
    }
  }
  for (const parameter of parameters) visit(checker.getNonNullableType(checker.getTypeAtLocation(parameter)), true)
  return elsewhere.size > 0 ? [`Options: ${[...elsewhere].join(', ')}.`, ...found.flat()] : found.flat()
}

function isNamedAsOptions(name) {
  return /(Options|Config|Limits|Objective)$/.test(name)
}

function isOurs(symbol) {
  return symbol.declarations?.every(declaration => {
    const { fileName } = declaration.getSourceFile()
    return fileName.startsWith(`${ROOT}src/`)
  })
}

function tableOf(properties, page) {
  const rank = ({ name }) => (FIRST_OPTIONS.includes(name) ? FIRST_OPTIONS.indexOf(name) : FIRST_OPTIONS.length)
  const sorted = properties.toSorted((a, b) => rank(a) - rank(b))
  const rows = sorted.map(property => {
    const text = commentOf(property)
    const declaration = property.valueDeclaration ?? property.declarations[0]
    const isOptional = (property.flags & ts.SymbolFlags.Optional) !== 0
    const [sentence, byDefault] = /(?:^|\s)(?:By\s)?[Dd]efault:?\s+([\s\S]+?)\.(?=\s|$)/.exec(text) ?? []
    const source = declaration.getSourceFile()
    const line = source.getLineAndCharacterOfPosition(declaration.getStart()).line + 1
    const where = `${source.fileName.replace(ROOT, '')}:${line}: ${property.name}`
    if (text === '') problems.add(`${where} has no description`)
    else if (isOptional && byDefault === undefined && isNumberOrFlag(property)) {
      problems.add(`${where} names no default`)
    }
    // The default has a column of its own. Its sentence goes only if it is the last: a later one may refer to it.
    const isRepeated = byDefault !== undefined && /^\sDefault/.test(sentence) && text.endsWith(sentence)
    const about = isRepeated ? text.slice(0, -sentence.length).trim() : text
    const shownDefault = isOptional ? (byDefault ?? 'not set') : '**required**'
    const fullType = declaration.type ? textOf(declaration.type) : checker.typeToString(checker.getTypeOfSymbol(property))
    const type = codeOf(fullType.replace(/ \| undefined$/, '').replaceAll('readonly ', ''))
    return `| \`${property.name}\` | ${cell(inline(shownDefault, page))} | ${[cell(inline(about, page)), cell(type)].filter(Boolean).join('<br>')} |`
  })
  return ['| option | default | meaning and type |', '|---|---|---|', ...rows].join('\n')
}

function isNumberOrFlag(property) {
  const { flags } = checker.getNonNullableType(checker.getTypeOfSymbol(property))
  return (flags & (ts.TypeFlags.NumberLike | ts.TypeFlags.BooleanLike)) !== 0
}

function cell(text) {
  return text.replaceAll('|', '\\|')
}

/** The type of a function as its source has it, on one line. */
function signatureOf(declaration) {
  return `${parametersOf(declaration)}${declaration.type ? `: ${textOf(declaration.type)}` : ''}`
}

function parametersOf({ parameters }) {
  const texts = parameters.map(({ name, questionToken, initializer, type, dotDotDotToken }) => {
    const optional = questionToken || initializer ? '?' : ''
    const called = ts.isIdentifier(name) ? name.text : 'options'
    return `${dotDotDotToken ? '...' : ''}${called}${optional}${type ? `: ${textOf(type)}` : ''}`
  })
  return `(${texts.join(', ')})`
}

function typeSuffix(declaration, symbol) {
  const type = declaration.type
    ? textOf(declaration.type)
    : checker.typeToString(checker.getTypeOfSymbolAtLocation(symbol, declaration))
  return `: ${oneLine(type)}`
}

/** The printer puts semicolons where the source has only line breaks. */
function textOf(type) {
  return oneLine(printer.printNode(ts.EmitHint.Unspecified, type, type.getSourceFile())).replaceAll('; }', ' }')
}

function oneLine(text) {
  return text.replaceAll(/\s+/g, ' ')
}

function codeOf(text) {
  return `\`${oneLine(text)}\``
}

function commentOf(symbol) {
  const deprecated = symbol.getJsDocTags(checker).find(({ name }) => name === 'deprecated')
  const note = deprecated ? ` **Deprecated.** ${ts.displayPartsToString(deprecated.text)}` : ''
  return (ts.displayPartsToString(symbol.getDocumentationComment(checker)) + note).trim()
}

function proseOf(symbol, page) {
  const text = commentOf(symbol)
  return text === '' ? [] : [linked(text, page)]
}

/** On one line, for lists and tables. */
function inline(text, page) {
  return linked(text, page)
    .replaceAll(/\n+ *- /g, '<br>• ')
    .replaceAll(/\n\n|\n(?=\d\. )/g, '<br>')
    .replaceAll(/\s*\n\s*/g, ' ')
}

/** `{@link X}` leads to where X is described, and `docs/x.md` to that page of the manual. */
function linked(text, page) {
  const withPages = escapeTags(text).replaceAll(/(?<=\s)docs\/([\w/-]+\.md)(#[\w-]+)?/g, '[$1](../$1$2)')
  return withPages.replaceAll(/\{@link[\s*]+([\w.]+)\s*\}/g, (_, name) => {
    const symbols = [...places.keys()].filter(each => each.name === name.split('.')[0])
    // Each framework has its own `readYourWrites`.
    return symbols.length === 1 ? linkTo(symbols[0], name, page) : `\`${name}\``
  })
}

/** Outside code, Markdown would take a placeholder such as <name> for HTML, and hide it. */
function escapeTags(text) {
  return text.replaceAll(/(`+)[\s\S]*?\1|<(?=\w)/g, match => (match === '<' ? '&lt;' : match))
}

function linkTo(symbol, name, fromPage) {
  const { page, anchor } = places.get(symbol)
  return `[\`${name}\`](${page === fromPage ? '' : `${page}.md`}#${anchor})`
}
