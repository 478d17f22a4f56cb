import { describeValue, isObject } from './describe-value.ts'
import { ConfigurationError } from './errors.ts'

/**
 * Throws {@link ConfigurationError} unless `db` has the `member` that the entry point `where` uses. In plain JavaScript, a
 * wrong argument would otherwise fail each request, or silently do nothing.
 */
export function checkDatabase(where: string, db: unknown, member: 'session' | 'currentSession' | 'status'): void {
  if (isObject(db) && (member in db || Reflect.get(db, member) !== undefined)) return
  throw new ConfigurationError(`${where} needs the database that tidemark() resolves to, not ${describeMistake(db)}`)
}

function describeMistake(db: unknown): string {
  if (isObject(db) && 'then' in db) return 'a promise. Write: const db = await tidemark(config)'
  if (isObject(db) && 'query' in db) return 'a pool or a client. Pass db itself, and give db.pool only to your ORM'
  return describeValue(db)
}
