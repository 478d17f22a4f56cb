import { beforeAll, expect, test } from 'vitest'
import { VirtualClock } from '../../core/support/virtual-clock.js'
import { CatalogClassifier } from './catalog-classifier.js'
import type { PostgresNode } from './postgres-node.js'
import { loadParser } from './statement/index.js'

beforeAll(loadParser)

const options = { tableScopes: false, db: 'db', warn() {} }

/** A classifier whose server takes `takesMs` of virtual time to answer. `readings`: when each reading of the catalog began. */
function withServerThatTakes(takesMs: number) {
  const clock = new VirtualClock()
  const readings: number[] = []
  const ask = () => {
    readings.push(clock.now())
    return new Promise(resolve => clock.setTimer(() => resolve([]), takesMs))
  }
  const nodes = () => [{ ask } as unknown as PostgresNode]
  return { clock, readings, classifier: new CatalogClassifier({ ...options, nodes, clock }) }
}

test('a migration just after a slow start is noticed at once', async () => {
  const { clock, readings, classifier } = withServerThatTakes(1_500)
  void classifier.refresh()
  await clock.advance(1_500)
  classifier.invalidate(false)
  await clock.advance(250)
  expect(readings).toEqual([0, 1_750])
})

test.each<[string, (classifier: CatalogClassifier) => unknown]>([
  ['changes the catalog', classifier => classifier.invalidate(false)],
  ['asks for what does not exist', classifier => classifier.classify('SELECT * FROM nowhere')],
])('a program that %s all the time keeps the server busy for a tenth of the time, and 3 seconds', async (_, disturb) => {
  const { clock, readings, classifier } = withServerThatTakes(500)
  while (clock.now() < 300_000) {
    disturb(classifier)
    await clock.advance(100)
  }
  // The last reading may go beyond the limit.
  const busyMs = (readings.length - 1) * 500
  expect(busyMs).toBeGreaterThan(30_000)
  expect(busyMs).toBeLessThanOrEqual(33_000)
})
