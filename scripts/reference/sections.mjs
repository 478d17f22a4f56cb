// The Markdown blocks for one exported function, class, type, error or constant. `exported` is the list of the page's exports.
import { ts } from 'ts-morph'
import { labelOf, linkTo } from './links.mjs'
import { commentOf, firstSentenceOf, inline, proseOf } from './markdown.mjs'
import { isNamedAsOptions, optionSections, optionTables, problems } from './option-tables.mjs'
import { ENGINE_MEMBERS } from './pages.mjs'
import {
  checker,
  constantMembers,
  declarationOf,
  inheritedMembers,
  isClassOrInterface,
  isInternal,
  isMethod,
  isOurs,
  publicMembers,
  ROOT,
} from './program.mjs'
import { codeOf, parametersOf, signatureOf, stringValuesOf, textOf, typeTextOf } from './signatures.mjs'

/** For the key of each member that has been described, the type in whose section it is. */
const describedMembers = new Map()

export function functionSection({ name, symbol }, exported) {
  const declaration = symbol.declarations.find(ts.isFunctionDeclaration)
  return [
    `### ${name}${labelOf(symbol)}`,
    codeOf(name + signatureOf(declaration), declaration),
    ...proseOf(symbol),
    ...optionSections(declaration.parameters, exported),
  ]
}

export function classSection({ name, symbol }, exported, isOutlined) {
  const declaration = symbol.declarations.find(isClassOrInterface)
  const members = shownMembers(symbol, [...constantMembers(symbol), ...publicMembers(declaration), ...inheritedMembers(symbol)])
  const parameters = members.flatMap(member => [...(member.parameters ?? [])])

  const fields = members.filter(member => !isMethod(member)).map(member => fieldEntry(member, symbol))
  const entries = [...fields, ...methodEntries(members.filter(isMethod), symbol)]
  const options = isOutlined ? [] : optionSections(parameters, exported)
  return [`### ${name}${labelOf(symbol)}`, ...typeBlocks(symbol, entries, isOutlined), ...options]
}

function shownMembers(symbol, members) {
  const { fileName } = symbol.declarations[0].getSourceFile()
  const isCore = fileName.startsWith(`${ROOT}src/core/`) || fileName.startsWith(`${ROOT}src/modes/`)
  const names = isCore && symbol.valueDeclaration !== undefined ? ENGINE_MEMBERS[symbol.name] : undefined
  if (names === undefined) return members

  const nameOf = member => member.name?.getText() ?? 'constructor'
  const missing = names.filter(name => !members.map(nameOf).includes(name))
  for (const name of missing) problems.add(`scripts/reference/pages.mjs lists ${symbol.name}.${name}, which does not exist`)
  return members.filter(member => names.includes(nameOf(member)))
}

export function typeSection({ name, symbol }, exported, isOutlined) {
  const [declaration] = symbol.declarations
  const heading = `### ${name}${labelOf(symbol)}`
  if (!ts.isInterfaceDeclaration(declaration))
    return [heading, ...proseOf(symbol), ts.isTypeAliasDeclaration(declaration) ? aliasOf(symbol) : '']

  const properties = checker
    .getDeclaredTypeOfSymbol(symbol)
    .getProperties()
    .filter(each => isOurs(each) && !isInternal(each) && !each.name.startsWith('#') && !isBrand(each))
  if (isNamedAsOptions(name) && !isOutlined) return [heading, ...proseOf(symbol), ...optionTables(symbol, properties, exported)]

  const fields = properties.filter(property => !property.declarations.some(isMethod))
  const methods = properties.flatMap(property => property.declarations.filter(isMethod))
  const entries = [...fields.map(field => entryOf(field, propertyLine(field))), ...methodEntries(methods)]
  return [heading, ...typeBlocks(symbol, entries, isOutlined)]
}

/** Describes a type and its new members. For a member that an earlier type has too, it links to that type. */
function typeBlocks(owner, entries, isOutlined) {
  const namesOf = list => list.map(({ name }) => `\`${name}\``).join(', ')
  if (isOutlined) return [...proseOf(owner), entries.length > 0 ? `Members: ${namesOf(entries)}.` : '']

  const groups = Map.groupBy(entries, entry => describedMembers.get(entry.key) ?? owner)
  const own = groups.get(owner) ?? []
  groups.delete(owner)
  for (const { key } of own) if (key !== undefined) describedMembers.set(key, owner)

  const shared = [...groups].map(([other, list]) => `As in ${linkTo(other, other.name)}: ${namesOf(list)}.`)
  return [...proseOf(owner), own.map(({ line }) => line).join('\n'), ...shared]
}

/** A member's list item. Members with the same name and comment have the same `key`. */
function entryOf(symbol, line, suffix = '') {
  const name = declarationOf(symbol).name.getText() + suffix
  const comment = commentOf(symbol)
  return { name, line, key: comment === '' ? undefined : `${name}: ${comment}` }
}

export function errorLine({ name, symbol }) {
  const declaration = symbol.declarations.find(ts.isClassDeclaration)
  const code = declaration.members.find(member => member.name?.getText() === 'code')?.type?.getText()
  const fields = publicMembers(declaration).filter(member => ts.isPropertyDeclaration(member) && member.name.getText() !== 'code')
  const names = fields.map(field => `\`${field.name.getText()}\``).join(', ')
  const about = [code?.startsWith("'") ? `\`${code.slice(1, -1)}\`.` : inline(commentOf(symbol)), names && `Fields: ${names}.`]
  return `- **\`${name}\`** ${about.filter(Boolean).join(' ')}`
}

export function constantLine({ name, symbol }) {
  return `- ${[`**\`${name}\`**`, inline(commentOf(symbol))].filter(Boolean).join(': ')}`
}

/** A union whose members all have comments becomes a list. */
function aliasOf(symbol) {
  const { type } = symbol.declarations[0]
  const comments = ts.isUnionTypeNode(type) ? type.types.map((_, index) => commentOfMember(type, index)) : []
  if (comments.length === 0 || comments.includes(undefined)) return codeOf(stringValuesOf(symbol) ?? textOf(type), type)
  return type.types.map((member, index) => `- ${codeOf(textOf(member), member)}: ${inline(comments[index])}`).join('\n')
}

/** The compiler does not attach doc comments to the members of a union. */
function commentOfMember(union, index) {
  const before = union.getSourceFile().text.slice(union.types[index - 1]?.end ?? union.pos, union.types[index].getStart())
  const comment = /\/\*\*([\s\S]*?)\*\//.exec(before)?.[1]
  return comment?.replaceAll(/^ *\* ?/gm, '').trim()
}

/** Overloads share their entry. */
function methodEntries(declarations, ownerClass) {
  return [...Map.groupBy(declarations, each => each.name.getText())].map(([name, all]) => {
    const overloads = all.filter(each => each.body === undefined)
    const signatures = (overloads.length > 0 ? overloads : all).map(each =>
      codeOf(`${isStatic(each) ? 'static ' : ''}${name}${each.questionToken ? '?' : ''}${signatureOf(each)}`, each, ownerClass),
    )

    const symbol = checker.getSymbolAtLocation(all[0].name)
    return entryOf(symbol, listItem(signatures.join(' or '), symbol), '()')
  })
}

function fieldEntry(member, ownerClass) {
  const isConstructor = ts.isConstructorDeclaration(member) || ts.isConstructSignatureDeclaration(member)
  if (isConstructor)
    return { name: 'constructor', line: `- ${codeOf(`new ${ownerClass.name}${parametersOf(member)}`, member, ownerClass)}` }

  const symbol = checker.getSymbolAtLocation(member.name)
  const name = `${isStatic(member) ? `${ownerClass.name}.` : ''}${member.name.getText()}`
  return entryOf(symbol, listItem(codeOf(`${name}: ${typeTextOf(symbol)}`, member, ownerClass), symbol))
}

/** A nested object gets a line for each of its properties, if they have comments. */
function propertyLine(property, prefix = '') {
  const declaration = declarationOf(property)
  const name = `${prefix}${declaration.name.getText()}${declaration.questionToken ? '?' : ''}`
  if (isMethod(declaration)) return listItem(codeOf(name + signatureOf(declaration), declaration), property)

  const { type } = declaration
  const inner = type && ts.isTypeLiteralNode(type) ? type.members.map(each => each.symbol) : []
  if (!inner.some(commentOf)) return listItem(codeOf(`${name}: ${typeTextOf(property)}`, declaration), property)

  const own = commentOf(property) === '' ? [] : [listItem(`\`${name}\``, property)]
  return [...own, ...inner.filter(each => !isInternal(each)).map(each => propertyLine(each, `${name}.`))].join('\n')
}

function listItem(code, symbol) {
  return `- ${[code, firstSentenceOf(symbol)].filter(Boolean).join(': ')}`
}

function isStatic(member) {
  const isOfConstant = ts.isVariableDeclaration(member.parent.parent)
  return isOfConstant || (ts.getCombinedModifierFlags(member) & ts.ModifierFlags.Static) !== 0
}

/** The member that keeps users from writing an opaque type by hand, such as `[IS_RUNG]`. */
function isBrand({ name }) {
  return name.startsWith('__@IS_')
}
