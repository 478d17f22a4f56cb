/** The names that Tidemark looks up in PostgreSQL's catalog. */
import type { Statement } from '../text/statement.ts'

/** Stands for the facts that concern every statement, such as implicit casts. No object can have this name. */
export const EVERY = ''

/** Names without their schemas. A name stands for all functions, operators, relations and types that have it. */
export class NameList {
  readonly used = new Set<string>()
  /** The tables that statements write. Only for these, Tidemark needs triggers, defaults and foreign keys. */
  readonly written = new Set<string>()

  constructor(used: Iterable<string> = [], written: Iterable<string> = []) {
    for (const name of used) this.used.add(name)
    for (const name of written) this.written.add(name)
  }

  static of({ functions, operators, relations, types, attributes, fields, targets }: Statement): NameList {
    const named = [...functions, ...operators, ...relations, ...types, ...targets].map(({ name }) => name)
    return new NameList(
      [EVERY, ...named, ...attributes, ...fields],
      targets.map(({ name }) => name),
    )
  }

  get size(): number {
    return this.used.size + this.written.size
  }

  add({ used, written }: NameList): void {
    for (const name of used) this.used.add(name)
    for (const name of written) this.written.add(name)
  }

  without({ used, written }: NameList): NameList {
    return new NameList(
      [...this.used].filter(name => !used.has(name)),
      [...this.written].filter(name => !written.has(name)),
    )
  }

  halves(): readonly [NameList, NameList] {
    const half = Math.ceil(this.size / 2)
    const first = new NameList([...this.used].slice(0, half), [...this.written].slice(0, Math.max(0, half - this.used.size)))
    return [first, this.without(first)]
  }
}

/** A text as an SQL literal. It has the same meaning whatever `standard_conforming_strings` is. */
export const literal = (text: string): string => `E'${text.replace(/[\\']/g, '$&$&')}'`

/** The beginning of a query's WITH clause: the tables `used` and `written`, which hold the names. */
export function nameTables({ used, written }: NameList): string {
  const table = (names: Iterable<string>) => `(select unnest(array[${[...names].map(literal).join()}]::name[]))`
  return `used(name) as ${table(used)}, written(name) as ${table(written)}`
}

/**
 * Settings for a query of the catalog. With this search path, the query's own names mean built-in objects, and the SQL
 * that it returns names all other schemas. Compiling the query would take far longer than running it.
 * The query must give up behind a lock by itself: a server that waits for one does not notice that its client has gone.
 * One statement makes them all.
 */
export function catalogSettings(more: Readonly<Record<string, string>> = {}): string {
  const all = Object.entries({ search_path: 'pg_catalog', jit: 'off', lock_timeout: '100', ...more })
  return `select ${all.map(([name, value]) => `pg_catalog.set_config('${name}', '${value}', true)`).join(', ')};`
}

export const CATALOG_SETTINGS = catalogSettings()
