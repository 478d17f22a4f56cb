// Prints types and signatures as the source has them, with links to the types that they name.
import { ts } from 'ts-morph'
import { linkedCode } from './links.mjs'
import { checker, declarationOf, isOurs, originalOf } from './program.mjs'

const printer = ts.createPrinter({ removeComments: true })

/**
 * Formats `text` as code, and links the types that `node` refers to. `owner` is the class being described, if any: the base
 * classes of SQL engines take their types as one parameter, so `T['name']` is replaced by that engine's type.
 */
export function codeOf(text, node, owner) {
  const symbols = referencesIn(node)
  const instantiated = text.replaceAll(/\bT\['(\w+)'\]/g, (match, name) => {
    if (owner === undefined) return match
    const [types] = checker.getTypeArguments(checker.getBaseTypes(checker.getDeclaredTypeOfSymbol(owner))[0])
    const { type } = types.getProperty(name).declarations[0]
    referencesIn(type, symbols)
    return type.getText()
  })
  return linkedCode(oneLine(instantiated), symbols)
}

function referencesIn(node, symbols = new Map()) {
  if (ts.isBlock(node)) return symbols

  const symbol = ts.isTypeReferenceNode(node) ? referencedBy(node) : undefined
  if (symbol !== undefined && isOurs(symbol)) symbols.set(node.typeName.getText(), symbol)
  ts.forEachChild(node, child => void referencesIn(child, symbols))
  return symbols
}

function referencedBy({ typeName }) {
  const symbol = checker.getSymbolAtLocation(typeName)
  return symbol && originalOf(symbol)
}

export function signatureOf(declaration) {
  return `${parametersOf(declaration)}${declaration.type ? `: ${textOf(declaration.type)}` : ''}`
}

export function parametersOf({ parameters }) {
  const texts = parameters.map(({ name, questionToken, initializer, type, dotDotDotToken }) => {
    const optional = questionToken || initializer ? '?' : ''
    const called = ts.isIdentifier(name) ? name.text : 'options'
    return `${dotDotDotToken ? '...' : ''}${called}${optional}${type ? `: ${textOf(type)}` : ''}`
  })
  return `(${texts.join(', ')})`
}

/** The declared type of a property, or else the inferred one. */
export function typeTextOf(symbol) {
  const declaration = declarationOf(symbol)
  return declaration.type
    ? textOf(declaration.type)
    : checker.typeToString(checker.getTypeOfSymbolAtLocation(symbol, declaration))
}

/** The type of an option. A union of strings shows its values, even if it has a name. */
export function optionTypeOf(property, exported) {
  const { type } = declarationOf(property)
  if (type && ts.isIndexedAccessTypeNode(type) && ts.isLiteralTypeNode(type.indexType)) {
    const target = checker.getTypeAtLocation(type.objectType).getProperty(type.indexType.literal.text)
    if (target !== undefined) return optionTypeOf(target, exported)
  }

  // A type parameter, such as `NodeAddress`, is linked to the page's export of the same name.
  const symbols = referencesIn(declarationOf(property))
  for (const { name, symbol } of exported) {
    if (symbols.get(name)?.flags & ts.SymbolFlags.TypeParameter) symbols.set(name, symbol)
  }

  const text = typeTextOf(property)
    .replace(/ \| undefined$/, '')
    .replaceAll('readonly ', '')
  const values = symbols.has(text) ? stringValuesOf(symbols.get(text)) : undefined
  return linkedCode(values === undefined ? text : `${text} = ${values}`, symbols)
}

/** The values of a type alias that is a union of strings, in the order of the source. Otherwise `undefined`. */
export function stringValuesOf(symbol) {
  const { type } = symbol.declarations[0]
  if (type === undefined) return undefined

  if (type.operator === ts.SyntaxKind.KeyOfKeyword) {
    const keys = checker.getTypeAtLocation(type.type).getProperties()
    return keys.map(key => `'${key.name}'`).join(' | ')
  }
  return ts.isUnionTypeNode(type) && type.types.every(isStringLiteral) ? textOf(type) : undefined
}

function isStringLiteral(node) {
  return ts.isLiteralTypeNode(node) && ts.isStringLiteral(node.literal)
}

/** The printer adds semicolons where the source has only line breaks. */
export function textOf(type) {
  return oneLine(printer.printNode(ts.EmitHint.Unspecified, type, type.getSourceFile())).replaceAll('; }', ' }')
}

function oneLine(text) {
  return text.replaceAll(/\s+/g, ' ')
}
