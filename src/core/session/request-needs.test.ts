import { expect, test } from 'vitest'
import { precautionFor } from './request-needs.js'

const VISITOR = {
  mayWrite: false,
  hasCredentials: false,
  isOver: false,
  guarantee: 'read-your-writes',
  chosen: undefined,
  hasUser: false,
  hasToken: false,
  isStored: false,
} as const

test.each([
  [{}, undefined],
  [{ mayWrite: true }, 'may-write'],
  [{ mayWrite: true, hasToken: true, hasUser: true, isStored: true }, 'may-write'],
  [{ mayWrite: true, guarantee: 'monotonic-reads' }, 'may-write'],
  [{ mayWrite: true, chosen: 'in-request' }, undefined],
  [{ mayWrite: true, chosen: 'in-request', hasCredentials: true }, 'no-token'],
  [{ hasCredentials: true }, 'no-token'],
  [{ hasCredentials: true, hasToken: true }, undefined],
  [{ hasCredentials: true, hasUser: true, isStored: true }, undefined],
  [{ hasUser: true }, 'no-token'],
  [{ isOver: true, hasToken: true, hasUser: true, isStored: true }, 'outlives-request'],
  [{ isOver: true, chosen: 'in-request' }, 'outlives-request'],
  [{ isOver: true, mayWrite: true, chosen: 'after-request' }, undefined],
  [{ isOver: true, mayWrite: true, hasCredentials: true, guarantee: 'commit-wait' }, undefined],
  [{ isOver: true, mayWrite: true, hasCredentials: true, guarantee: 'latest' }, undefined],
] as const)('%j needs the precaution %s', (given, expected) => {
  const facts = { ...VISITOR, ...given }
  expect(precautionFor(facts, facts)).toBe(expected)
})
