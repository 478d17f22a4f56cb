import { expect, test } from 'vitest'
import { checkOptions } from '../core/support/options.ts'
import { DATABASE_OPTIONS, type DatabaseConfig } from './database-config.ts'

const checking = (config: object) => () => checkOptions('tidemark()', config as DatabaseConfig, DATABASE_OPTIONS)

test("the manual's word for the default mode leads to its guarantee", () => {
  expect(checking({ guarantee: 'sessions' })).toThrow(`not "sessions". For sessions, use 'read-your-writes'`)
})

test('an unknown preset is refused with the names of all presets', () => {
  expect(checking({ preset: 'quick' })).toThrow(`'fence-on-write' or 'fastest', not "quick"`)
})
