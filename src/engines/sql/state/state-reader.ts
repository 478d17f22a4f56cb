/**
 * Names the state that a text leaves or ends, also through the functions and procedures that it calls.
 *
 * The classification tells that a statement may leave state, which is enough for a reset. To keep state for its caller, Tidemark
 * must also know which state it is, and when it has ended. This file finds that out by patterns. What they miss is reset at the
 * release, like the state of a trigger.
 *
 * Most routines that make a setting or a temporary table use it themselves, and their callers expect nothing. So a routine counts as
 * *only* leaving state if it neither runs a query, nor writes, nor reads its variable after it has made that state. The variables of a
 * routine that writes never count, because they usually hold its intermediate results. Those of a procedure that returns
 * rows stay with a request, but their loss refuses only a statement that names them.
 */

import { RecentMap } from '../../../core/support/recent-map.ts'
import type { Clock } from '../../../core/time/clock.ts'
import type { SqlTypes } from '../statement/sql-types.ts'
import { asResult, type Changes, ending, endsWithTransaction, inSequence, making, NO_CHANGES, UNKNOWN_TENANT } from './names.ts'

export interface Routine {
  /** In lower case. */
  readonly name: string
  /** `null`: the server does not show it to this user. */
  readonly body: string | null
}

/** `known`: the catalog or the server has shown that code makes a setting. `possible`: nothing has shown that it makes none. */
export type HiddenState = 'known' | 'possible' | 'none'

/** What differs between the engines. */
export interface StateSyntax<T extends SqlTypes> {
  /** Whether a rollback restores settings and temporary tables. */
  readonly isTransactional: boolean
  /** A global pattern for comments and strings. */
  readonly skipped: RegExp
  /** For one statement in lower case, without comments. Strings are empty unless they are a name, or begin with SET. */
  changesBy(statement: string, isInRoutine: boolean): Changes
  /** The state that such a statement reads by its name, if the engine has variables. */
  variablesIn?(statement: string): readonly string[]
  /** Whether such a statement of a procedure sends rows to the client, if the engine has variables. */
  returnsRows?(statement: string): boolean
  /** Whether the text may call a routine that leaves state. `isAnywhere`: also in a statement that has another purpose. */
  callsRoutine(text: string, classified: T['classified'], isAnywhere: boolean): boolean
  /** Whether a read, a write or a call reaches code that may leave state, such as a trigger. */
  reachesHiddenState(classified: T['classified']): HiddenState
  /** Whether the server's answer shows that such code has left state, if the engine reports that. */
  showsHiddenState?(classified: T['classified'], result: T['result']): boolean
  /** The routines with these names, in every schema. `lease` has just called them. */
  routinesNamed(names: readonly string[], lease: T['lease']): Promise<readonly Routine[]>
  /** The settings that only a parser can name, such as those whose name is a parameter. `undefined`: the text was not parsed. */
  settingsOf?(classified: T['classified'], values: unknown): readonly string[] | undefined
}

export interface CallChanges extends Changes {
  /** Whether the text's only purpose is the state that it leaves. */
  readonly isOnly: boolean
  /** The routines that have not been looked up, or not recently. */
  readonly unknown: readonly string[]
  /** Whether it writes before it leaves that state, and so needs all earlier state. Default false. */
  readonly writes?: boolean
  /** Whether it runs SQL that its body does not show. Default false. */
  readonly computes?: boolean
}

interface Step {
  readonly changes: Changes
  readonly calls: readonly string[]
  readonly reads: readonly string[]
  readonly queries: boolean
  readonly returnsRows: boolean
  readonly writes: boolean
  readonly computes: boolean
}

interface Summary extends Changes {
  readonly unused: readonly string[]
  readonly queries: boolean
  readonly returnsRows: boolean
  readonly writes: boolean
  readonly computes: boolean
}

/** Another process may replace a routine. DDL of this process takes effect at once. */
const FRESH_MS = 60_000
const MAX_ROUTINES = 2_000
const MAX_DEPTH = 4
/** Stands for a body that cannot be read, and so may set a tenant. */
const UNREADABLE: Step = {
  changes: making(UNKNOWN_TENANT),
  calls: [],
  reads: [],
  queries: true,
  returnsRows: false,
  writes: true,
  computes: true,
}

const KEPT_IN_STRING = /^'(?:[\w.-]*(?='$)|(?:re)?set (?:\w+ )?[\w.]+)/
const CALL = /(?:"([^"]+)"|`([^`]+)`|\b(\w+))\s*\(|\bcall\s+(?:\w+\.)?(\w+)/g
const QUERIES = /\b(?:select|from|execute)\b/
const COMPUTES = /\bexecute\b/
const WRITES =
  /\b(?:insert|(?<!for )update|delete|merge|replace\s+into|truncate|alter|grant|revoke|refresh|analyze|copy|create\s+(?!or\b|temp|global|local)\w+)\b/
/** The body of a new routine does not run. */
const DEFINES_ROUTINE = /\bcreate\s+(?:or\s+replace\s+)?(?:function|procedure)\b/i
/** If such a statement also reads the variable, it carries a value from row to row, as `@row := @row + 1` does. */
const ASSIGNS_PER_ROW = /:=.*\bfrom\b/s
const CREATES =
  /\b(?:create\s+(?:or\s+replace\s+)?(?:global\s+|local\s+)?temp(?:orary)?\s+\w+|into\s+temp(?:orary)?(?:\s+table)?)\s+(?:if\s+not\s+exists\s+)?([^\s(]+)/
const DROPS = /\bdrop\s+(?:temporary\s+)?(?:table|view|sequence)\s+(?:if\s+exists\s+)?([^\s,]+(?:\s*,\s*[^\s,]+)*)/

export class StateReader<T extends SqlTypes> {
  readonly syntax: StateSyntax<T>
  readonly #clock: Clock
  /** A name may have several bodies, or none. */
  readonly #routines = new RecentMap<string, { readonly bodies: readonly (readonly Step[])[]; freshUntil: number }>(MAX_ROUTINES)

  constructor(syntax: StateSyntax<T>, clock: Clock) {
    this.syntax = syntax
    this.#clock = clock
  }

  /** What the text does by itself. */
  changesBy(text: string): Changes {
    return this.#stepsOf(text, false).reduce((all, { changes }) => inSequence(all, changes), NO_CHANGES)
  }

  /** What the text does together with the routines that it calls, as far as those are known. */
  changesByCalls(text: string): CallChanges {
    const unknown = new Set<string>()
    const { makes, ends, unused, returnsRows, writes, computes } = this.#summaryOf(this.#stepsOf(text, true), [], unknown)
    // The patterns cannot tell whether a dropped table is a temporary one.
    const onlyEnds = makes.length === 0 && ends.length > 0 && !ends.some(name => name.startsWith('temporary:'))
    const isForCaller = (name: string) => !endsWithTransaction(name) && !(writes && name.startsWith('tenant:@'))
    return {
      makes: returnsRows ? makes.map(asResult) : makes,
      ends,
      isOnly: (unused.some(isForCaller) || (onlyEnds && !writes)) && !DEFINES_ROUTINE.test(text),
      unknown: [...unknown],
      writes,
      computes,
    }
  }

  /** As {@link changesByCalls}, once the routines have been looked up. Never rejects. */
  async lookUp(text: string, lease: T['lease']): Promise<CallChanges> {
    let changes = this.changesByCalls(text)
    for (let depth = 0; depth < MAX_DEPTH && changes.unknown.length > 0; depth++) {
      await this.#load(changes.unknown, lease)
      changes = this.changesByCalls(text)
    }
    return changes
  }

  /** Call it after DDL. */
  invalidate(): void {
    for (const [, known] of this.#routines.entries()) known.freshUntil = 0
  }

  async #load(names: readonly string[], lease: T['lease']): Promise<void> {
    const freshUntil = this.#clock.now() + FRESH_MS
    const unreadable = names.map(name => ({ name, body: null }))
    const routines = await this.syntax.routinesNamed(names, lease).catch(() => unreadable)

    for (const name of names) {
      const own = routines.filter(routine => routine.name === name)
      this.#routines.set(name, {
        bodies: own.map(({ body }) => (body === null ? [UNREADABLE] : this.#stepsOf(body, true))),
        freshUntil,
      })
    }
  }

  #stepsOf(sql: string, isInRoutine: boolean): Step[] {
    const shorten = (skipped: string) => (skipped[0] === "'" ? `${KEPT_IN_STRING.exec(skipped)?.[0] ?? "'"}'` : ' ')
    const statements = sql.toLowerCase().replace(this.syntax.skipped, shorten).split(';')

    return statements.map(statement => {
      const calls = isInRoutine ? [...statement.matchAll(CALL)].flatMap(([, ...names]) => names.filter(Boolean)) : []
      const changes = inSequence(this.syntax.changesBy(statement.trim(), isInRoutine), temporaryChangesBy(statement))
      const variables = this.syntax.variablesIn?.(statement) ?? []
      const carries = isInRoutine && new Set(variables).size < variables.length && ASSIGNS_PER_ROW.test(statement)
      const reads = variables.filter(name => carries || !changes.makes.includes(name))
      const returnsRows = this.syntax.returnsRows?.(statement) === true
      const [queries, writes, computes] = [QUERIES.test(statement), WRITES.test(statement), COMPUTES.test(statement)]
      return { changes, calls, reads, queries, returnsRows, writes, computes }
    })
  }

  /** `callers`: the routines through which these steps were reached. */
  #summaryOf(steps: readonly Step[], callers: readonly string[], unknown: Set<string>): Summary {
    const used = new Set<string>()
    let changes = NO_CHANGES
    let [queries, returnsRows, writes, computes] = [false, false, false, false]

    for (const step of steps) {
      const called = step.calls.flatMap(name => this.#summariesOf(name, callers, unknown))
      const unused = step.changes.makes.filter(name => !step.writes && !step.reads.includes(name))
      const parts = [...called, { ...step, ...step.changes, unused }]
      const makesNothing = parts.every(part => part.unused.length === 0)
      const isQuery = makesNothing && parts.some(part => part.queries)
      const isWrite = parts.some(part => part.writes)

      for (const name of changes.makes) if (isQuery || isWrite || step.reads.includes(name)) used.add(name)
      for (const part of parts) for (const name of part.makes) if (!part.unused.includes(name)) used.add(name)
      changes = parts.reduce(inSequence, changes)
      queries ||= isQuery
      returnsRows ||= (callers.length > 0 && step.returnsRows) || called.some(each => each.returnsRows)
      writes ||= isWrite
      computes ||= parts.some(part => part.computes)
    }

    return { ...changes, unused: changes.makes.filter(name => !used.has(name)), queries, returnsRows, writes, computes }
  }

  #summariesOf(name: string, callers: readonly string[], unknown: Set<string>): Summary[] {
    if (callers.includes(name) || callers.length === MAX_DEPTH) return []

    const known = this.#routines.get(name)
    if (known === undefined || known.freshUntil <= this.#clock.now()) unknown.add(name)
    return (known?.bodies ?? []).map(steps => this.#summaryOf(steps, [...callers, name], unknown))
  }
}

function temporaryChangesBy(statement: string): Changes {
  const nameOf = (table: string) => `temporary:${table.replace(/^.*\.|["`\s]/g, '')}`
  const created = CREATES.exec(statement)?.[1]
  if (created !== undefined) return /\bon\s+commit\s+drop\b/.test(statement) ? NO_CHANGES : making(nameOf(created))

  const dropped = DROPS.exec(statement)?.[1]
  return dropped === undefined ? NO_CHANGES : ending(...dropped.split(',').map(nameOf))
}
