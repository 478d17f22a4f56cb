// Module hooks that load the library from its TypeScript sources instead of dist, and make each function report its calls to
// `globalThis.traceCall`. Names and lines come from the source, so the trace needs no list of functions.
import { readFile } from 'node:fs/promises'
import { parseSync, transformSync } from 'rolldown/utils'

const ROOT = new URL('../../', import.meta.url).href
const SOURCE = `${ROOT}src/`
const FUNCTIONS = new Set(['FunctionDeclaration', 'FunctionExpression', 'ArrowFunctionExpression'])

export function resolve(specifier, context, nextResolve) {
  if (!specifier.startsWith('.')) return nextResolve(specifier)

  const url = new URL(specifier, context.parentURL).href.replace(`${ROOT}dist/`, SOURCE)
  return url.startsWith(SOURCE) ? { url: url.replace(/\.js$/, '.ts'), shortCircuit: true } : nextResolve(specifier)
}

export async function load(url, _context, nextLoad) {
  if (!url.startsWith(SOURCE)) return nextLoad(url)

  const file = url.slice(ROOT.length)
  const text = await readFile(new URL(url), 'utf8')
  const { code, errors } = transformSync(file, instrument(file, text), { target: 'node26' })
  if (errors.length > 0) throw new Error(`${file} does not compile: ${errors[0].message}`)
  return { format: 'module', source: code, shortCircuit: true }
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
