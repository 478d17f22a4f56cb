import { expect, test } from 'vitest'
import { DIMENSIONS, ENVIRONMENTS, type Environment } from './environments.ts'

test('any two values of different dimensions meet in an environment', () => {
  const names = Object.keys(DIMENSIONS) as (keyof Environment)[]

  for (const first of names) {
    for (const second of names.filter(name => name !== first)) {
      const pairs = new Set(ENVIRONMENTS.map(each => `${each[first]} ${each[second]}`))
      expect(pairs.size, `${first} and ${second}`).toBe(DIMENSIONS[first].length * DIMENSIONS[second].length)
    }
  }
})
