/** A 32-bit hash of a scope's name. A scope is a key, an object or a table that a statement reads or writes. */
export type ScopeId = number

/**
 * The hash of a scope's name: FNV-1a over its UTF-16 code units. The hash need not be secret: a client that
 * finds two names with one hash only makes its own reads wait longer.
 */
export function scopeId(scope: string): ScopeId {
  let hash = 0x811c9dc5
  for (let i = 0; i < scope.length; i++) hash = Math.imul(hash ^ scope.charCodeAt(i), 0x01000193)
  return hash >>> 0
}

/**
 * The hashes of the names of scopes (keys, objects or tables). `undefined` when no name is given, or an empty
 * list: then the statement may touch everything.
 */
export function scopeIds(scope: string | readonly string[] | undefined): readonly ScopeId[] | undefined {
  if (scope === undefined || scope.length === 0) return undefined
  return typeof scope === 'string' ? [scopeId(scope)] : scope.map(scopeId)
}
