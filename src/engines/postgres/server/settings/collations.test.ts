import { expect, test } from 'vitest'
import { CollationView } from './collations.ts'

const server = (versions: readonly (string | null)[]) =>
  new CollationView(versions.map(version => ({ name: 'default', provider: 'd', version })))

test.each([
  ['only the primary has a version', [null], ['2.36'], /no version of .*the primary has 2\.36,/],
  ['only the replica has one', ['2.36'], [''], /version 2\.36 of .*the primary has none,/],
  ['the name also occurs without one', ['2.28', null], ['2.36', null], /version 2\.28 of .*the primary has 2\.36,/],
])('collations differ if %s', (_, replica, primary, expected) => {
  expect(server(replica).differenceFrom(server(primary))).toMatch(expected)
})

test.each([
  ['neither has a version', [null], ['']],
  ['the versions are equal', ['2.36'], ['2.36']],
  ['the replica has not answered', [], ['2.36']],
  ['the primary has not answered', ['2.36'], []],
])('there is no difference if %s', (_, replica, primary) => {
  expect(server(replica).differenceFrom(server(primary))).toBeUndefined()
})

test.each([
  ['another library', '2.28', '2.28', true],
  ['a library without versions', '', null, true],
  ['the same library', '2.36', '2.36', false],
  ['another library, but is a copy of C', '2.28', null, false],
])('a collation that is newer than the primary’s answer has %s', (_, library, version, differs) => {
  const primary = new CollationView([{ name: null, provider: 'c', version: '2.36' }])
  const replica = new CollationView([
    { name: null, provider: 'c', version: library },
    { name: 'words', provider: 'c', version },
  ])
  expect(replica.differenceFrom(primary) !== undefined).toBe(differs)
})
