import type { Kind } from '../../../core/support/options.ts'

/** The name of an object whose writes are shared. An object that was converted to a string names nothing. */
export const OBJECT_NAME: Kind = {
  expected: "a name such as 'document:12'",
  fits: value => typeof value === 'string' && value !== '' && !/^\[object \w+\]$/.test(value),
}
