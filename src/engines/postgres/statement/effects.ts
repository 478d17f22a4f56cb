/**
 * Finds out from a function's source whether it does more than its label says. This only decides where a statement
 * goes. If it is wrong, the server refuses the write and undoes the rest (`guard.ts`).
 *
 * PostgreSQL lets a STABLE function call volatile ones. Suppose that `set_tenant()` calls `set_config()` and is wrongly
 * labelled STABLE. A client that calls it must keep its connection, or the tenant would be gone at its next statement.
 *
 * So Tidemark looks for certain words in the source, and in the code of every object that the source names, and so on.
 * A name stands for all objects that have it. A word that is found by accident only sends a read to the primary.
 */
import { STATEFUL } from './builtins.js'
import type { CatalogRow } from './catalog-query.js'
import { READS_UNLOGGED, REMOTE, UNLOGGED } from './obstacles.js'
import { tokens } from './parser.js'

const ACTS = 'is volatile, whatever its label says'
/** The worst one first. */
const OBSTACLES = [REMOTE, ACTS, READS_UNLOGGED]

/** Built-in functions that write, lock, leave state on the connection, or return facts about it. */
const ACTING = String.raw`set_config|nextval|setval|currval|lastval|pg_backend_pid|pg_notify|lo_\w+|pg_(try_)?advisory_xact_lock\w*`
/** Words that run SQL which they get as a text. */
const HIDING = String.raw`execute|\w+_to_xml\w*|crosstab\w*|connectby|xpath_table`
const ACTING_WORD = new RegExp(`^(${ACTING}|${HIDING}|${[...STATEFUL].join('|')})$`)

const WORD = /^[a-z_\P{ASCII}][\w$\P{ASCII}]*$/iu
const OPERATOR = /^[-+*/<>=~!@#%^&|`?]+$/
/** Nearly all code has these operators. One volatile overload would make all of it count. */
const COMMON_OPERATOR = /^([-+*/%=<>]|<>|<=|>=|\|\|)$/
/** Longer source counts as volatile, since scanning it would hold up the process. */
const MAX_CHARACTERS = 64 * 1024
const MAX_NAME_BYTES = 63

/** What some code does by itself, and the objects that it names. A key is a way to use a name, a space, and the name. */
interface Code {
  readonly obstacles: Set<string>
  readonly keys: Set<string>
}

export class Effects {
  readonly #rows = new Map<string, CatalogRow[]>()
  readonly #scanned = new Map<string, Code>()
  readonly #reached = new Map<string, ReadonlySet<string>>()

  add(row: CatalogRow): void {
    const { kind, name } = row
    const way = kind === 'function' ? 'call' : kind === 'attribute' ? kind : 'word'
    if (kind.startsWith('scope-') || kind === 'every' || kind === 'path') return
    const rows = this.#rows.get(`${way} ${name}`)
    if (rows === undefined) this.#rows.set(`${way} ${name}`, [row])
    else rows.push(row)
  }

  /** The names in a function's source. Their rows must be added before {@link obstacleIn} is called for that source. */
  namesIn(body: string): string[] {
    return [...this.#scan(body).keys].map(key => key.slice(key.indexOf(' ') + 1))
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
      for (const obstacle of done ?? []) found.add(obstacle)
      for (const { kind, name, obstacle, uses, body } of (done === undefined && this.#rows.get(key)) || []) {
        if (kind === 'attribute') keys.add(`call ${name}`)
        if (obstacle === UNLOGGED) found.add(READS_UNLOGGED)
        else if (obstacle !== null && body) found.add(obstacle === REMOTE ? REMOTE : ACTS)
        for (const code of [this.#scan(uses ?? ''), this.#scan(body ?? '')]) {
          for (const each of code.obstacles) found.add(each)
          for (const each of code.keys) keys.add(each)
        }
      }
    }
    this.#reached.set(first, found)
    return found
  }

  #scan(source: string): Code {
    const code = this.#scanned.get(source) ?? codeOf(source)
    this.#scanned.set(source, code)
    return code
  }
}

function codeOf(source: string): Code {
  const all = source.length > MAX_CHARACTERS ? undefined : tokens(source)
  if (all === undefined) return { obstacles: new Set([/dblink/i.test(source) ? REMOTE : ACTS]), keys: new Set() }
  const code: Code = { obstacles: new Set(), keys: new Set() }
  all.forEach((token, at) => {
    // An identifier that is written with character codes may be any name.
    if (/^u&"/i.test(token)) code.obstacles.add(ACTS)
    const name = nameOf(token)
    if (name === undefined) return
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

/** The name that a token stands for, as the catalog has it. `undefined` for constants and punctuation. */
function nameOf(token: string): string | undefined {
  if (OPERATOR.test(token)) return COMMON_OPERATOR.test(token) ? undefined : token
  const isQuoted = token.startsWith('"')
  if (!isQuoted && !WORD.test(token)) return undefined
  const name = isQuoted ? token.slice(1, -1).replaceAll('""', '"') : token.replace(/[A-Z]+/g, part => part.toLowerCase())
  const bytes = Buffer.from(name)
  return bytes.length > MAX_NAME_BYTES ? bytes.toString('utf8', 0, MAX_NAME_BYTES).replace(/\uFFFD$/, '') : name
}
