import { beforeAll, expect, test } from 'vitest'
import { VirtualClock } from '../../core/support/virtual-clock.js'
import { CatalogClassifier } from './catalog-classifier.js'
import type { PostgresNode } from './postgres-node.js'
import { loadParser } from './statement/index.js'

beforeAll(loadParser)

/** A classifier whose server takes `takesMs` of virtual time to answer. `readings`: when each reading of the catalog began. */
function withServerThatTakes(takesMs: number) {
  const clock = new VirtualClock()
  const readings: number[] = []
  const ask = () => {
    readings.push(clock.now())
    return new Promise(resolve => clock.setTimer(() => resolve([]), takesMs))
  }
  const nodes = () => [{ ask } as unknown as PostgresNode]
  return { clock, readings, classifier: new CatalogClassifier(nodes, clock, false, 'db', () => {}) }
}

test('a migration just after a slow start is noticed at once', async () => {
  const { clock, readings, classifier } = withServerThatTakes(1_500)
  void classifier.refresh()
  await clock.advance(1_500)
  classifier.invalidate()
  await clock.advance(250)
  expect(readings).toEqual([0, 1_750])
})

test('a program that changes the catalog all the time keeps the server busy for a tenth of the time', async () => {
  const { clock, readings, classifier } = withServerThatTakes(500)
  for (let second = 0; second < 600; second++) {
    classifier.invalidate()
    await clock.advance(1_000)
  }
  const busyMs = readings.filter(at => at >= 100_000).length * 500
  expect(busyMs / 500_000).toBeCloseTo(0.1, 2)
})
