/**
 * Modelled people use the middleware, on virtual time. `TIDEMARK_BROWSER_SEEDS` is a number of seeds, such as `2000`, or a
 * list of seeds with a comma in it, such as `17,`.
 */
import { afterAll, expect, test, vi } from 'vitest'
import { Site } from './site.ts'
import { Story } from './story.ts'

const SEEDS_IN_SUITE = 20

function seedsOf(setting = String(SEEDS_IN_SUITE)): readonly number[] {
  if (!/^\d+(,\d*)*$/.test(setting)) throw new Error(`TIDEMARK_BROWSER_SEEDS must be like "2000" or "17,23", not "${setting}"`)
  if (setting.includes(',')) return setting.split(',').filter(Boolean).map(Number)
  return Array.from({ length: Number(setting) }, (_, i) => i + 1)
}

const seeds = seedsOf(process.env.TIDEMARK_BROWSER_SEEDS)
const totals = new Map<string, number>()

afterAll(() => vi.useRealTimers())

test.for(seeds)('a browser sees its writes, and a pause costs nothing: seed %i', async (seed, { onTestFailed }) => {
  const site = new Site(seed)
  const story = new Story(site)
  const { guarantee, login, hasGtids, processCount } = site
  onTestFailed(({ task }) => {
    task.result!.errors![0].message +=
      `\nseed ${seed} ${JSON.stringify({ guarantee, login, hasGtids, processCount })}\n${story.log.join(', ')}`
  })

  let isDone = false
  const running = site
    .start()
    .then(() => story.run())
    .finally(() => site.close())
    .finally(() => {
      isDone = true
    })
  await Promise.all([running, site.simulation.run({ isDone: () => isDone })])

  for (const [name, count] of Object.entries({ ...story.counts, ...story.browser.counts })) {
    totals.set(name, (totals.get(name) ?? 0) + count)
  }
})

test.runIf(seeds.length >= SEEDS_IN_SUITE)('the stories have reached every check', () => {
  expect(totals.size).toBeGreaterThan(0)
  expect([...totals].filter(([, count]) => count === 0)).toEqual([])
})
