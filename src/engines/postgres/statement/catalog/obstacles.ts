/**
 * Reasons why an object may not be used on a standby. Each completes a sentence that begins with the object's name.
 * Only reasons that other code must recognise are listed here.
 */
import { HARMLESS, isPrimaryOnly } from '../text/builtins.ts'
import { isLocalFunction } from '../text/dependencies.ts'

export const UNLOGGED = 'is unlogged'
export const FOREIGN = 'is a foreign table'
export const SEQUENCE = 'is a sequence, which runs ahead on a standby'
export const ONE_SERVER = 'is for the primary only, since each server has its own answer'
/** A standby does not refuse a statement that writes on another server. */
export const REMOTE = 'may write on another server'

/**
 * With these reasons, a statement may still be a pure read. But a standby would refuse it, or could return another
 * result than the primary.
 */
const ABOUT_ONE_SERVER: ReadonlySet<string | undefined> = new Set([UNLOGGED, SEQUENCE, ONE_SERVER])

export const isAboutOneServer = (obstacle: string | undefined): boolean => ABOUT_ONE_SERVER.has(obstacle)

/** Whether a relation with this obstacle has other rows on each server. */
export const hasLocalRows = (obstacle: string | null): boolean => obstacle === UNLOGGED || obstacle === SEQUENCE

/** These members of a `CatalogRow` decide an object's own obstacle. */
interface CatalogObject {
  readonly kind: string
  readonly schema: string
  readonly name: string
  readonly obstacle: string | null
}

/** The obstacle of the object itself, without the code that it runs. For built-in functions, our lists overrule the label. */
export function ownObstacle({ kind, schema, name, obstacle }: CatalogObject): string | undefined {
  if (kind !== 'function') return obstacle ?? undefined

  const isBuiltIn = schema === 'pg_catalog'
  if (isBuiltIn && isLocalFunction(name)) return ONE_SERVER
  if (isPrimaryOnly(name)) return 'is for the primary only'
  return isBuiltIn && HARMLESS.has(name) ? undefined : (obstacle ?? undefined)
}
