import type { QueryInput } from './driver-query.js'

/**
 * Copies the application's statement, with other values for some of its settings. It copies as the driver does, since
 * the statement may be frozen, or an instance of a class with getters. A spread would lose those.
 */
export function withSettings(input: QueryInput, settings: object): Exclude<QueryInput, string> {
  const config = typeof input === 'string' ? { text: input } : input
  const properties = Object.assign(Object.getOwnPropertyDescriptors(config), Object.getOwnPropertyDescriptors(settings))
  return Object.create(Object.getPrototypeOf(config), properties)
}
