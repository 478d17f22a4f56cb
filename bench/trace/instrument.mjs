// Module hooks that load the library from its TypeScript sources instead of dist, and make each function report its calls to
// `globalThis.traceCall`. Names and lines come from the source, so the trace needs no list of functions.
import { readFileSync } from 'node:fs'
import { parseSync } from 'rolldown/utils'
import tsconfig from '../../tsconfig.json' with { type: 'json' }

const ROOT = new URL('../../', import.meta.url).href
const SOURCE = `${ROOT}src/`
const FUNCTIONS = new Set(['FunctionDeclaration', 'FunctionExpression', 'ArrowFunctionExpression'])

export function resolve(specifier, context, nextResolve) {
  const [source] = tsconfig.compilerOptions.paths[specifier] ?? []
  return nextResolve(source === undefined ? specifier : new URL(source, ROOT).href, context)
}

export function load(url, context, nextLoad) {
  if (!url.startsWith(SOURCE)) return nextLoad(url, context)

  const source = instrument(url.slice(ROOT.length), readFileSync(new URL(url), 'utf8'))
  return { format: 'module-typescript', source, shortCircuit: true }
}

function instrument(file, text) {
  const insertions = []
  for (const { node, name } of functionsIn(parseSync(file, text).program)) {
    const line = text.slice(0, node.start).split('\n').length
    const report = `globalThis.traceCall?.(${JSON.stringify({ name, file, line })})`
    const { type, start, end } = node.body

    if (type === 'BlockStatement') insertions.push({ at: start + 1, code: `${report};` })
    else insertions.push({ at: start, code: `(${report}, ` }, { at: end, code: ')' })
  }

  // From the end, so that the earlier offsets stay valid.
  insertions.sort((a, b) => b.at - a.at)
  return insertions.reduce((result, { at, code }) => result.slice(0, at) + code + result.slice(at), text)
}

function* functionsIn(node, parent, className) {
  if (FUNCTIONS.has(node.type) && node.body) yield { node, name: nameOf(node, parent, className) }

  const owner = node.type === 'ClassDeclaration' ? node.id?.name : className
  for (const child of Object.values(node).flat()) {
    if (child?.type !== undefined) yield* functionsIn(child, node, owner)
  }
}

/** Callbacks, accessors and constructors get no name, and the trace leaves them out. */
function nameOf(node, parent, className) {
  if (parent.type === 'VariableDeclarator') return parent.id.name

  const isMethod = parent.kind === 'method' || parent.type === 'PropertyDefinition'
  if (!isMethod || parent.computed) return node.id?.name

  const method = parent.key.type === 'PrivateIdentifier' ? `#${parent.key.name}` : parent.key.name
  return className === undefined ? method : `${className}.${method}`
}
