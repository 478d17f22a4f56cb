// The tables of options. Each option is described once in the whole reference; other types that accept it link there.
import { ts } from 'ts-morph'
import { labelOf, linkTo } from './links.mjs'
import { commentOf, inline, proseOf, table } from './markdown.mjs'
import { FIRST_OPTIONS, LAST_GROUP, OPTION_GROUPS } from './pages.mjs'
import { checker, declarationOf, isInternal, isOurs, ROOT } from './program.mjs'
import { optionTypeOf } from './signatures.mjs'

/** Matches "Default X.", "Default: X.", "By default X." and ", default X.". */
const DEFAULT = /(?:(?<=^|[.:)]\s+|\n\n)(?:Default:?|By\sdefault,?)|(,)\sdefault)\s+([\s\S]+?)\.(?=\s|$)/

/** A longer table is split into groups. */
const MAX_UNGROUPED = 25

/** The options that lack a description or a default. */
export const problems = new Set()

/** The types of options that already have a section. */
export const describedTypes = new Set()

/** For each option's declaration, the table that describes it. */
const tables = new Map()

export function isNamedAsOptions(name) {
  return /(Options|Config|Limits|Objective)$/.test(name)
}

/** A section for each type of options that the parameters take, including nested options. `exported`: the page's exports. */
export function optionSections(parameters, exported) {
  const sections = []

  function visit(type) {
    for (const each of type.isUnion() || (type.isIntersection() && !type.aliasSymbol) ? type.types : [type]) {
      const symbol = each.aliasSymbol ?? each.symbol
      if (!symbol || !isOurs(symbol) || !isNamedAsOptions(symbol.name) || describedTypes.has(symbol)) continue

      const properties = each.getProperties().filter(property => isOurs(property) && !isInternal(property))
      sections.push(`#### ${symbol.name}${labelOf(symbol)}`, ...proseOf(symbol), ...optionTables(symbol, properties, exported))
      for (const property of properties) {
        const own = checker.getNonNullableType(checker.getTypeOfSymbol(property))
        visit(own)
        if (checker.isArrayType(own)) visit(checker.getTypeArguments(own)[0])
      }
    }
  }

  for (const parameter of parameters) visit(checker.getNonNullableType(checker.getTypeAtLocation(parameter)))
  return sections
}

/** Describes the properties of the type `owner` that are new, and links to the others. */
export function optionTables(owner, properties, exported) {
  describedTypes.add(owner)
  const shared = sorted(properties, Object.values(OPTION_GROUPS).flat()).filter(each => tables.has(declarationOf(each)))
  const own = properties.filter(property => !shared.includes(property))

  const links = shared.map(property => linkTo(tables.get(declarationOf(property)), property.name))
  const sharedLine = links.length > 0 ? `${own.length > 0 ? 'It also accepts' : 'It accepts'} ${links.join(', ')}.` : ''
  if (own.length === 0) return [sharedLine]
  if (own.length > MAX_UNGROUPED) return [...groupedTables(own, exported), sharedLine]
  return [tableOf(owner, sorted(own, FIRST_OPTIONS), exported), sharedLine]
}

function groupedTables(properties, exported) {
  const groupOf = ({ name }) => Object.keys(OPTION_GROUPS).find(title => OPTION_GROUPS[title].includes(name)) ?? LAST_GROUP
  return [...Object.keys(OPTION_GROUPS), LAST_GROUP].flatMap(title => {
    const members = properties.filter(property => groupOf(property) === title)
    return [`#### ${title}${labelOf(title)}`, tableOf(title, sorted(members, OPTION_GROUPS[title] ?? []), exported)]
  })
}

function sorted(properties, first) {
  const rank = ({ name }) => (first.includes(name) ? first.indexOf(name) : first.length)
  return properties.toSorted((a, b) => rank(a) - rank(b))
}

/** `heading`: the key of the label of the heading above the table. */
function tableOf(heading, properties, exported) {
  for (const property of properties) tables.set(declarationOf(property), heading)
  const rows = properties.map(property => rowOf(property, exported))
  return table(['option', 'default', 'meaning and type'], rows)
}

function rowOf(property, exported) {
  const comment = commentOf(property)
  const byDefault = DEFAULT.exec(comment)?.[2]
  const isOptional = (property.flags & ts.SymbolFlags.Optional) !== 0

  if (comment === '') problems.add(`${placeOf(property)} has no description`)
  else if (isOptional && byDefault === undefined && isNumberOrFlag(property))
    problems.add(`${placeOf(property)} names no default`)

  // The default has its own column.
  const meaning = comment.replace(DEFAULT, (_, comma) => (comma ? '.' : '')).trim()
  return [
    `\`${property.name}\``,
    inline(isOptional ? (byDefault ?? 'not set') : '**required**'),
    [inline(meaning).replaceAll(/ {2,}/g, ' '), optionTypeOf(property, exported)].filter(Boolean).join('<br>'),
  ]
}

function placeOf(property) {
  const declaration = declarationOf(property)
  const source = declaration.getSourceFile()
  const line = source.getLineAndCharacterOfPosition(declaration.getStart()).line + 1
  return `${source.fileName.replace(ROOT, '')}:${line}: ${property.name}`
}

function isNumberOrFlag(property) {
  const { flags } = checker.getNonNullableType(checker.getTypeOfSymbol(property))
  return (flags & (ts.TypeFlags.NumberLike | ts.TypeFlags.BooleanLike)) !== 0
}
