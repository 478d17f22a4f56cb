/** Decides where statements run, and keeps its decisions. */

import { LRUCache } from 'lru-cache'
import { textMayWrite } from '../../sql/statement/data-access.ts'
import { skim } from '../../sql/statement/skim.ts'
import { analyse, unknownStatement } from './analyse.ts'
import { ONLY_ON, READS_CLOCK } from './builtins.ts'
import { shapeOf } from './shape.ts'
import type { Statement, StateUse } from './statement.ts'

/** Everything that routing needs to know about a statement. */
export interface Classified {
  readonly statement: Statement
  /** Whether it may run on a replica. */
  readonly standby: boolean
  readonly state: StateUse
  /** Whether its text shows no way to write. */
  readonly isProvenRead: boolean
  /** Whether it counts as a read only because the application says so. On the primary, it could write. */
  readonly forced: boolean
  /** See `SqlClassified`. */
  readonly usesClock: boolean
  /** Whether the definition of a view that it names has not been read yet. Default false. */
  readonly isPending?: boolean
  /** Whether it may read a table that replicas lack rows of. Default false. */
  readonly isUnreplicated?: boolean
  /** See `SqlClassified`. */
  readonly lacksReplica?: boolean
  /** See `OrderFacts`. The text does not show whether an unreplicated table is the only one that it reads. */
  readonly showsReplicatedRows?: boolean
  /** Why such a statement needs the primary. */
  readonly reason?: string
}

const MAX_STATEMENTS = 5_000
const MAX_TOTAL_CHARACTERS = 8 * 1024 * 1024
/** A longer text holds values, and will hardly come again. */
const MAX_KEPT_CHARACTERS = 64 * 1024
/** Reading a longer text would hold up the event loop. */
const MAX_CHARACTERS = 256 * 1024

const NO_TEXT = classified(unknownStatement('it has no text'))
const TOO_LONG = unknownStatement(`it is longer than ${MAX_CHARACTERS} characters`)

/**
 * It knows only texts, and nothing of the schema. So it names no tables for scopes: an application's account can
 * rarely see the triggers by which a write reaches other tables.
 */
export class Classifier {
  readonly #known = newCache()
  /** Separate from the texts, so that texts which never come again do not evict their shapes. */
  readonly #shapes = newCache()

  readonly #kinds = new Set<keyof typeof ONLY_ON>()
  #lacking: ReadonlySet<string> = new Set([...ONLY_ON.mysql, ...ONLY_ON.mariadb])

  /** How many texts are kept. */
  get size(): number {
    return this.#known.size
  }

  /** Never throws. */
  classify(text: string | undefined): Classified {
    if (typeof text !== 'string') return NO_TEXT
    if (text.length > MAX_CHARACTERS) return classified(skimmed(text, TOO_LONG))
    return this.#known.get(text) ?? keep(this.#known, text, this.#classifyNew(text))
  }

  /** Tells the kind of one of the servers. A function counts as built in only if each kind that was told has it. */
  noteServer(kind: keyof typeof ONLY_ON): void {
    if (this.#kinds.has(kind)) return
    this.#kinds.add(kind)
    this.#lacking = new Set([...this.#kinds].flatMap(each => [...ONLY_ON[each === 'mysql' ? 'mariadb' : 'mysql']]))
    this.invalidate()
  }

  /** A replica has refused the text, and the primary has run it. From now on it counts as a write, with any values. */
  rememberPrimary(text: string): void {
    const { statement } = this.classify(text)
    const refused = { replica: false, reason: 'a replica refused it before', dataAccess: 'may-write', state: 'leaves' } as const
    const result = keep(this.#known, text, classified({ ...statement, ...refused, suitsReadPool: false, hint: undefined }))
    if (!statement.isSkimmed && text.length <= MAX_CHARACTERS) keep(this.#shapes, shapeOf(text), result)
  }

  /** The schema may have changed, so a replica may accept what it has refused. */
  invalidate(): void {
    this.#known.clear()
    this.#shapes.clear()
  }

  #classifyNew(text: string): Classified {
    const shape = shapeOf(text)
    const shared = this.#shapes.get(shape) ?? keep(this.#shapes, shape, classified(analyse(shape, this.#lacking)))

    // Skimming also looks into strings, so it needs the text itself.
    const statement = skimmed(text, shared.statement)
    return statement === shared.statement ? shared : classified(statement)
  }
}

function newCache(): LRUCache<string, Classified> {
  return new LRUCache({
    maxSize: MAX_TOTAL_CHARACTERS,
    sizeCalculation: (_, text) => Math.max(Math.ceil(MAX_TOTAL_CHARACTERS / MAX_STATEMENTS), text.length),
  })
}

function keep(cache: LRUCache<string, Classified>, key: string, result: Classified): Classified {
  if (key.length <= MAX_KEPT_CHARACTERS) cache.set(key, result)
  return result
}

/** Gives a text that is not understood the kind that it seems to have. */
function skimmed(text: string, statement: Statement): Statement {
  const kind = statement.kind === 'unknown' ? skim(text) : undefined
  return kind === undefined ? statement : { ...statement, kind, mayCommit: false, isSkimmed: true }
}

function classified(statement: Statement): Classified {
  const { kind, replica, hint, state } = statement
  const standby = hint === undefined ? replica : hint === 'replica' && (kind === 'read' || kind === 'unknown')
  const showsReplicatedRows = replica || statement.callsCode || statement.searchesText === true
  const usesClock = statement.callsCode || (statement.words?.some(word => READS_CLOCK.has(word)) ?? true)
  const isProvenRead = kind === 'read' && !textMayWrite(statement)
  return { statement, standby, state, showsReplicatedRows, usesClock, isProvenRead, forced: standby && !replica }
}
