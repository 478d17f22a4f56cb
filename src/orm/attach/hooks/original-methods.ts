/** Tells an ORM's own methods from the patches of other libraries. */

/** The object and those of its prototypes that define `method` themselves. The most basic one is last. */
export function ownersOf<T extends object>(object: T, method: string): T[] {
  const owners: T[] = []
  for (let owner = object; owner !== null; owner = Object.getPrototypeOf(owner)) {
    if (Object.hasOwn(owner, method)) owners.push(owner)
  }
  return owners
}

/**
 * Whether the function is written in the class of one of `owners`. A patch of the prototype before `attach()` leaves no original
 * to compare with. But a class keeps its source text, which contains that of its own methods.
 */
export function isDefinedIn(owners: readonly object[], method: unknown): boolean {
  return typeof method === 'function' && owners.some(owner => sourceOf(owner.constructor).includes(sourceOf(method)))
}

/** A wrapper may have a `toString` that shows the wrapped function. */
export const sourceOf = (code: unknown): string => Function.prototype.toString.call(code)
