/** Tests how `scale` counts a turn. No server runs. */
import { expect, test } from 'vitest'

// The benchmarks are JavaScript without types, so the path is no literal.
const { MODEL, tally } = await import(new URL('../../bench/scale/model.mjs', import.meta.url).href)

const [PRIMARY, REPLICA] = [5432, 5433]
const turn = { from: 2 * MODEL.holdMs, to: 4 * MODEL.holdMs, primaryPort: PRIMARY }

/** The answers of all connections of one server, after they have each run `statements` statements. No port: writes. */
function wave(statements: number, port?: number) {
  return Array.from({ length: MODEL.connections }, () => ({ at: statements * MODEL.holdMs, port }))
}

test('counts the answers after the warm-up and before the end, and writes not as reads', () => {
  const answers = [wave(1, PRIMARY), wave(2), wave(2, REPLICA), wave(3, PRIMARY), wave(3, REPLICA), wave(4, REPLICA)].flat()
  expect(tally(answers, turn)).toEqual({
    requestsPerSecond: Math.round((2 * MODEL.connections * 1_000) / MODEL.holdMs),
    primaryReadShare: 1 / 3,
  })
})

test('refuses a turn in which a server exceeds its capacity, with reads and writes together', () => {
  const answers = [...wave(1), { at: MODEL.holdMs + 1, port: PRIMARY }]
  expect(() => tally(answers, turn)).toThrow(/port 5432 ran 5 statements .* the model allows 4/)
})
