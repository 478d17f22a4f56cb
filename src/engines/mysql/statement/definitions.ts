/**
 * Tells what a view depends on, together with the views and stored functions that it reaches. Their definitions are judged by
 * the same code as a statement's text (`analyse.ts`), so they inherit every rule of it.
 */
import { analyseQuery } from './analyse.ts'
import { READS_CLOCK } from './builtins.ts'
import { sourceNames } from './source-names.ts'
import { nameOf, type Token, tokenize } from './tokenize.ts'

/** A view or a stored function. Its name is in lower case, and stands for that name in every database. */
export interface Definition {
  readonly kind: 'view' | 'function'
  readonly name: string
  /** Empty if the server hides it from the user. */
  readonly text: string
}

export interface Dependence {
  /** Why only the primary may answer. `undefined`: a replica gives the same answer. */
  readonly obstacle: string | undefined
  /** What would remove the obstacle, if that is a missing privilege. */
  readonly remedy?: string | undefined
  readonly usesClock: boolean
  /** See `Statement`. */
  readonly convertsTime: boolean
}

export const INDEPENDENT: Dependence = Object.freeze({ obstacle: undefined, usesClock: false, convertsTime: false })

/** The dependence of code that cannot be read. */
export function unknownCode(obstacle: string, remedy?: string): Dependence {
  return { obstacle, remedy, usesClock: true, convertsTime: true }
}

const REMEDIES = {
  view: 'Grant SHOW VIEW on its database',
  function: 'Let the user create it, or grant SHOW_ROUTINE. On MariaDB, grant SELECT on mysql.proc',
}

/** In a stored function, INTO fills a local variable, and the others may stand before a bracket. */
const OF_PROCEDURES = /^(into|return|while|until|elseif|enum)$/
/** MySQL wraps the columns of a view WITH ROLLUP in these. */
const OF_ROLLUP = /^rollup_(group_item|sum_switcher)$/
/** Stands for a token that has been dealt with. */
const HARMLESS_WORD = 'coalesce'
const END = 'end_of_definition'

/** `undefined`: the text cannot be split into tokens with certainty. */
function tokensOf({ text }: Definition): readonly Token[] | undefined {
  const { statements, hasExecutableComment } = tokenize(`${text}\n;${END}`, `'"`)
  return hasExecutableComment || statements.at(-1)?.[0] !== END
    ? undefined
    : statements.slice(0, -1).flatMap(each => [...each, ';'])
}

const mayCallStored = (tokens: readonly Token[], at: number): boolean =>
  tokens[at + 1] === '(' && analyseQuery([tokens[at]!, '(']).callsCode

/** The names in a definition that may have definitions of their own. */
export function namesUsedBy(definition: Definition, isView: (name: string) => boolean): string[] {
  const tokens = tokensOf(definition) ?? []
  return tokens.filter((token, at) => isView(nameOf(token)) || mayCallStored(tokens, at)).map(nameOf)
}

export class Definitions {
  readonly #byName: ReadonlyMap<string, readonly Definition[]>
  readonly #dependences = new Map<string, Dependence>()

  constructor(definitions: readonly Definition[]) {
    this.#byName = Map.groupBy(definitions, ({ name }) => name)
  }

  /** What the objects with this name depend on. */
  dependenceOf(name: string): Dependence {
    const known = this.#dependences.get(name)
    if (known !== undefined) return known

    let dependence = INDEPENDENT
    // The loop also visits definitions that are added during the loop.
    const reached = new Set(this.#byName.get(name))
    for (const definition of reached) {
      const tokens = definition.text === '' ? undefined : tokensOf(definition)
      dependence = joined(dependence, tokens === undefined ? unread(definition) : this.#judge(definition, tokens))
      const names = definition.kind === 'view' ? sourceNames(tokens ?? []) : (tokens ?? []).map(nameOf)
      for (const used of names.flatMap(each => this.#byName.get(each) ?? [])) reached.add(used)
    }

    this.#dependences.set(name, dependence)
    return dependence
  }

  /** Judges the definition without the stored functions that it calls, since those are judged by themselves. */
  #judge({ kind, name }: Definition, tokens: readonly Token[]): Dependence {
    const isFollowed = (token: Token, at: number) =>
      mayCallStored(tokens, at) && this.#byName.get(nameOf(token))?.some(each => each.kind === 'function')
    const isDealtWith = (token: Token, at: number) => OF_PROCEDURES.test(token) || OF_ROLLUP.test(token) || isFollowed(token, at)
    const rest = tokens.map((token, at) => (isDealtWith(token, at) ? HARMLESS_WORD : token))

    const { replica, reason, callsCode, convertsTime = false } = analyseQuery(rest)
    const obstacle = `it reads the ${kind} ${name}: ${reason}`
    if (callsCode) return unknownCode(obstacle)
    if (tokens.includes('call')) return unknownCode(`it reads the ${kind} ${name}, which calls a procedure`)
    return { obstacle: replica ? undefined : obstacle, usesClock: tokens.some(token => READS_CLOCK.has(token)), convertsTime }
  }
}

function unread({ kind, name, text }: Definition): Dependence {
  if (text !== '') return unknownCode(`it reads the ${kind} ${name}, whose definition is not understood`)
  return unknownCode(`it reads the ${kind} ${name}, whose definition is hidden from this user`, REMEDIES[kind])
}

export function joined(one: Dependence, other: Dependence): Dependence {
  const { obstacle, remedy } = one.obstacle === undefined ? other : one
  return { obstacle, remedy, usesClock: one.usesClock || other.usesClock, convertsTime: one.convertsTime || other.convertsTime }
}
