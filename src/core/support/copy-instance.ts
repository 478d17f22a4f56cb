/**
 * `{ ...original, ...added }`, but with the original's class and getters, which a spread would lose. `#private` fields cannot
 * be copied, so pass the value of a getter that may use them in `added`.
 */
export function copyInstance<O extends object>(original: O, added: object): O {
  const properties = Object.assign(Object.getOwnPropertyDescriptors(original), Object.getOwnPropertyDescriptors(added))
  return Object.create(Object.getPrototypeOf(original), properties)
}
