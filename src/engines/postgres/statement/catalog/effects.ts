/**
 * Finds out from a function's source whether it does more than its label says. This only decides where a statement
 * goes. If it is wrong, the server refuses the write and undoes the rest (`driver/plan.ts`).
 *
 * PostgreSQL lets a STABLE function call volatile ones. Suppose that `set_tenant()` calls `set_config()` and is wrongly
 * labelled STABLE. A client that calls it must keep its connection, or the tenant would be gone at its next statement.
 *
 * So Tidemark looks for certain words in the source, and in the code of every object that the source names, and so on.
 * A name stands for all objects that have it. A word that is found by accident only sends a read to the primary.
 */

import { tokens } from '../parser/parser.ts'
import { STATEFUL } from '../text/builtins.ts'
import { ANY_USE } from '../text/session-use.ts'
import type { CatalogRow } from './catalog-query.ts'
import { EVERY, NameList } from './name-list.ts'
import { isAboutOneServer, ownObstacle, REMOTE } from './obstacles.ts'
import { type SourceUse, sourceUse } from './source-use.ts'
import { nameOf } from './token-names.ts'

const ACTS = 'is volatile, whatever its label says'
export const UNREAD = 'runs code that is too long to scan, or cannot be scanned'
/** The worst one first. */
const OBSTACLES = [REMOTE, ACTS, UNREAD]

/** Built-in functions that write, lock, leave state on the connection, or return facts about it. */
const ACTING = String.raw`set_config|nextval|setval|currval|lastval|pg_(backend_pid|cursor|prepared_statement|listening_channels)|pg_notify|lo_\w+|pg_(try_)?advisory_xact_lock\w*`
/** Words that run SQL which they get as a text. */
const HIDING = String.raw`execute|\w+_to_xml\w*|crosstab\w*|connectby|xpath_table`
const ACTING_WORD = new RegExp(`^(${ACTING}|${HIDING}|${[...STATEFUL].join('|')})$`)

/** Functions that run SQL, or the checks of a domain, which they get as a text. */
export const RUNS_UNSEEN_SQL = new RegExp(`^(${HIDING}|dblink\\w*|ts_stat|ts_rewrite|pg_input_is_valid|pg_input_error_info)$`)

/** Nearly all code has these operators. One volatile overload would make all of it count. */
const COMMON_OPERATOR = /^([-+*/%=<>]|<>|<=|>=|\|\|)$/
/** Longer source counts as volatile, since scanning it would hold up the process. */
const MAX_CHARACTERS = 64 * 1024

/** What some code does by itself, and the objects that it names. A key is a way to use a name, a space, and the name. */
interface Code {
  readonly obstacles: Set<string>
  readonly keys: Set<string>
  readonly session: SourceUse
}

/** The way to use a name that leads to a row of this kind. */
const WAYS: Partial<Record<CatalogRow['kind'], string>> = {
  function: 'call',
  attribute: 'attribute',
  operator: 'word',
  relation: 'word',
  type: 'word',
  lock: 'lock',
  'scope-target': 'target',
  'scope-view': 'target',
  'scope-every': 'every',
}

export class Effects {
  readonly #rows = new Map<string, CatalogRow[]>()
  readonly #scanned = new Map<string, Code>()
  readonly #reached = new Map<string, ReadonlySet<string>>()
  /** The settings that the functions of each library may read: see `libraries.ts`. */
  readonly libraries = new Map<string, readonly string[] | 'any'>()
  /** The keys of the objects that have SQL or source. */
  readonly keysOfCode = new Set<string>()

  add(row: CatalogRow): void {
    const way = WAYS[row.kind]
    if (way === undefined) return
    const key = `${way} ${way === 'every' ? EVERY : row.name}`
    this.#rows.getOrInsert(key, []).push(row)
    if (row.uses !== null || row.body != null) this.keysOfCode.add(key)
  }

  rowsOf(key: string): readonly CatalogRow[] {
    return this.#rows.get(key) ?? []
  }

  /** The names in a function's source. Their rows must be added before {@link obstacleIn} is called for that source. */
  namesIn(body: string): NameList {
    const keys = [...this.useIn(body).keys]
    const nameIn = (key: string) => key.slice(key.indexOf(' ') + 1)
    return new NameList(keys.map(nameIn), keys.filter(key => key.startsWith('write ')).map(nameIn))
  }

  useIn(body: string): SourceUse {
    return this.#scan(body).session
  }

  /** Why a function with this source may not run on a standby. Completes a sentence that begins with its name. */
  obstacleIn(body: string): string | undefined {
    const { obstacles, keys } = this.#scan(body)
    const found = [obstacles, ...[...keys].map(key => this.#reachedFrom(key))]
    return OBSTACLES.find(obstacle => found.some(each => each.has(obstacle)))
  }

  #reachedFrom(first: string): ReadonlySet<string> {
    const known = this.#reached.get(first)
    if (known !== undefined) return known

    const found = new Set<string>()
    // The loop also visits keys that are added during the loop.
    const keys = new Set([first])
    for (const key of keys) {
      const done = this.#reached.get(key)
      if (done === undefined) for (const row of this.rowsOf(key)) this.#visit(row, found, keys)
      else for (const obstacle of done) found.add(obstacle)
    }

    this.#reached.set(first, found)
    return found
  }

  /** Adds an object's own obstacles to `found`, and the objects that it names to `keys`. */
  #visit(row: CatalogRow, found: Set<string>, keys: Set<string>): void {
    const { kind, name, uses, body } = row
    if (kind === 'attribute') keys.add(`call ${name}`)

    // What code only reads is for `reached-use.ts`.
    const obstacle = kind === 'function' || body ? ownObstacle(row) : undefined
    if (obstacle !== undefined && !isAboutOneServer(obstacle)) found.add(obstacle === REMOTE ? REMOTE : ACTS)

    for (const code of [this.#scan(uses ?? ''), this.#scan(body ?? '')]) {
      for (const each of code.obstacles) found.add(each)
      for (const each of code.keys) keys.add(each)
    }
  }

  #scan(source: string): Code {
    return this.#scanned.getOrInsertComputed(source, () => codeOf(source))
  }
}

function codeOf(source: string): Code {
  const all = source.length > MAX_CHARACTERS ? undefined : tokens(source)
  if (all === undefined) {
    const obstacles = new Set([/dblink/i.test(source) ? REMOTE : UNREAD])
    return { obstacles, keys: new Set(), session: { use: ANY_USE, keys: new Set() } }
  }

  const code: Code = { obstacles: new Set(), keys: new Set(), session: sourceUse(all) }
  all.forEach((token, at) => {
    // An identifier that is written with character codes may be any name.
    if (/^u&"/i.test(token)) code.obstacles.add(ACTS)
    const name = nameOf(token)
    if (name === undefined || COMMON_OPERATOR.test(token)) return
    if (name.startsWith('dblink')) code.obstacles.add(REMOTE)
    if (ACTING_WORD.test(name)) code.obstacles.add(ACTS)
    code.keys.add(`word ${name}`)
    // `(value).name` may call the function `name`. So may `row.name`, if that function takes a row.
    const isSelected = all[at - 1] === '.'
    if (all[at + 1] === '(' || (isSelected && /^[)$]/.test(all[at - 2] ?? ''))) code.keys.add(`call ${name}`)
    else if (isSelected) code.keys.add(`attribute ${name}`)
  })

  return code
}
