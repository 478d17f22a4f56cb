import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { loadParser, StatementCache } from '../../../src/engines/postgres/statement/index.ts'
import { Tally } from '../target.ts'
import { ALLOWED, REFUSED } from './corpus.ts'
import { mutated, written } from './grammar.ts'
import { ShapeCheck, withDecidingValues } from './shapes.ts'

test('a text is classified by its shape as it is by itself', async () => {
  await loadParser()
  const seen = new Tally()
  const shapes = new ShapeCheck(new StatementCache(), seen)
  const corpus = [...ALLOWED, ...REFUSED.map(([text]) => text)]
  const texts = await fc.sample(written(fc.oneof(withDecidingValues(corpus), mutated(corpus))), { seed: 1, numRuns: 10_000 })

  const differences = texts.flatMap(text => shapes.check(text)?.message ?? [])

  expect(differences.slice(0, 2)).toEqual([])
  expect(seen.counts['classified by shape']).toBeGreaterThan(1_000)
}, 120_000)
