import { expect, test } from 'vitest'
import { collationDifference, versionsIn } from './collations.js'

const server = (versions: readonly (string | null)[]) => versionsIn(versions.map(version => ({ name: 'default', version })))

test.each([
  ['only the primary has a version', [null], ['2.36'], /^no version of .*the primary has 2\.36$/],
  ['only the replica has one', ['2.36'], [''], /^version 2\.36 of .*the primary has none$/],
  ['the name also occurs without one', ['2.28', null], ['2.36', null], /^version 2\.28 of .*the primary has 2\.36$/],
])('collations differ if %s', (_, replica, primary, expected) => {
  expect(collationDifference(server(replica), server(primary))).toMatch(expected)
})

test.each([
  ['neither has a version', [null], ['']],
  ['the versions are equal', ['2.36'], ['2.36']],
  ['the replica has not answered', [], ['2.36']],
  ['the primary has not answered', ['2.36'], []],
])('there is no difference if %s', (_, replica, primary) => {
  expect(collationDifference(server(replica), server(primary))).toBeUndefined()
})
