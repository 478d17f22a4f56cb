import { expect, test } from 'vitest'
import { FLOOD, FloodBrake, LATELY_MS } from './flood-brake.js'

test('slow statements that began long ago are no backlog, even if their caller has sent nothing since', () => {
  const brake = new FloodBrake()
  for (let i = 0; i <= FLOOD; i++) {
    brake.count(0, 0)
    brake.goesOn(0)
  }
  expect(brake.isOn(FLOOD + 1, LATELY_MS)).toBe(true)
  expect(brake.isOn(1, LATELY_MS)).toBe(false)
})
