import { expect, test } from 'vitest'
import { twoRegions } from '../engines/simulated-regions.ts'

test('a read that opts out does not wait for a write from another region', async () => {
  const { eu, us, write, during, replication } = await twoRegions()
  replication['eu to us'].isPaused = true
  const author = eu.session()
  await write(author, 'k', 'new')

  const { executor, clock } = us.core
  async function simulatedWaitMs(guarantee: 'eventual' | undefined): Promise<number> {
    const startedAt = clock.now()
    return executor.read(us.session(author.token()), { guarantee }, async lease => {
      lease.release()
      return { result: clock.now() - startedAt }
    })
  }

  expect(await during(() => simulatedWaitMs('eventual'))).toBeLessThan(100)
  expect(await during(() => simulatedWaitMs(undefined))).toBeGreaterThan(100)
})
