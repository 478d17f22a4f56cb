import { expect, test } from 'vitest'
import { VirtualClock } from '../../../core/time/virtual-clock.ts'
import { ReadPoolLimit } from './read-pool-limit.ts'

test.each([0, 400])('the read pool leaves a quarter of the connections free if a login takes %i ms', async loginMs => {
  const clock = new VirtualClock()
  let [opened, loggedIn] = [0, 0]
  const limit = new ReadPoolLimit({
    clock,
    writePoolSize: () => 4,
    readPoolSize: () => 30,
    openCount: () => opened,
    heldCount: () => loggedIn,
    queryLimits: async () => [{ max: 20, used: loggedIn }],
  })

  const logIn = () => {
    opened++
    clock.setTimer(() => loggedIn++, loginMs)
  }
  for (let request = 0; request < 30; request++) limit.join({ isReadOnly: true }, undefined, logIn)
  await clock.advance(5_000)

  expect(opened).toBe(15)
})
