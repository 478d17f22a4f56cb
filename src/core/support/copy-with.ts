/**
 * `{ ...original, ...added }`, for code that runs with every statement. In Node 20, each property that is added to the result of a
 * spread creates a new hidden class. These fill the old generation, and defeat the inline caches of all code that reads the copy.
 */
export function copyWith<O extends object, A extends object>(original: O, added: A): O & A {
  return Object.assign({}, original, added)
}
