import { expect, test } from 'vitest'
import { Savepoints, savepointCommandsIn } from './savepoints.ts'

test.each([
  ['SAVEPOINT trx2;', 'savepoint trx2'],
  ['/**/ Release Savepoint "A-1" /**/', 'release a-1'],
  ['ROLLBACK WORK TO\n`a`', 'rollback a'],
  ['ROLLBACK TO SAVEPOINT a; RELEASE a', 'rollback a, release a'],
  ['SAVEPOINT a; SET LOCAL b = 1', undefined],
  ['SET autocommit = ?', undefined],
])('the commands in %j', (text, expected) => {
  const commands = savepointCommandsIn(text)?.map(({ verb, name }) => `${verb} ${name}`)
  expect(commands?.join(', ')).toBe(expected)
})

test('a rollback keeps its savepoint, and a release uncovers an older one of the same name', () => {
  const savepoints = new Savepoints()
  const apply = (verb: string, name: string, writes: number) => savepoints.apply({ verb, name }, writes)
  apply('savepoint', 'a', 1)
  apply('savepoint', 'b', 2)
  apply('savepoint', 'a', 3)

  expect(apply('rollback', 'a', 5)).toBe(3)
  expect(apply('rollback', 'a', 4)).toBe(3)
  expect(apply('release', 'b', 6)).toBe(6)
  expect(apply('rollback', 'a', 6)).toBe(1)
})

test('old savepoints are forgotten, and a rollback to one keeps no write', () => {
  const savepoints = new Savepoints()
  for (let n = 1; n <= 2_000; n++) savepoints.apply({ verb: 'savepoint', name: `s${n}` }, n)

  expect(savepoints.apply({ verb: 'rollback', name: 's1500' }, 2_000)).toBe(1_500)
  expect(savepoints.apply({ verb: 'rollback', name: 's500' }, 1_500)).toBe(0)
})
