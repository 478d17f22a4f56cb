import { expect, test } from 'vitest'
import { VirtualClock } from '../support/virtual-clock.js'
import { PoolShares, type SeparateShare } from './pool-shares.js'

const separate = (max: number | undefined): SeparateShare => ({
  max,
  refusesWrites: false,
  mustPrepare: false,
  async prepare() {},
})
const newShares = (max: number) => new PoolShares(new VirtualClock(), { role: 'primary' }, max)

test('a further pool adds its own size, and is limited by it', () => {
  const [shares, third] = [newShares(4), separate(2)]
  expect(shares.spareCount).toBe(1)

  shares.enter(third)
  expect([shares.spareCount, shares.isFull(third)]).toEqual([3, false])
  shares.enter(third)
  expect([shares.isFull(third), shares.isFull('write'), shares.isFull('read')]).toEqual([true, false, false])
})

test("the first two pools together leave a further pool's connections free", () => {
  const shares = newShares(2)
  shares.enter(separate(1))
  const leaveWrite = shares.enter('write')
  shares.enter('write')
  shares.enter('read')

  let hasEntered = false
  shares.join('read', undefined, () => {
    hasEntered = true
  })
  expect(hasEntered).toBe(false)
  leaveWrite()
  expect(hasEntered).toBe(true)
})

test('a pool without a size counts for the read pool', () => {
  const shares = newShares(1)
  shares.enter(separate(undefined))

  expect([shares.isFull('read'), shares.isFull('write'), shares.spareCount]).toEqual([true, false, 1])
})
