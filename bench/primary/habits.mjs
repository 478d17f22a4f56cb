// The primary's CPU for an application's ordinary habits, such as views and triggers, relative to a plain pool on the same path.
//
// A stack has `habits` by name, and `pools`, of which the first is the baseline. A pool's `run(habit, n)` runs the habit for
// row `n`. Its `watch()` resolves to a function that returns the primary's CPU time since then, in microseconds.
import { isChosen, median, round, spread } from '../measure.mjs'
import { mysqlStack } from './mysql-stack.mjs'
import { postgresStack } from './postgres-stack.mjs'
import { ROWS } from './workload.mjs'

const CLIENTS = 6
const WARMUP_ROUNDS = 2

/** Each gets `defer`, which registers a step of its cleanup. */
const STACKS = {
  PostgreSQL: defer => postgresStack(defer, { isPooled: false }),
  PgBouncer: defer => postgresStack(defer, { isPooled: true }),
  MySQL: mysqlStack,
}

export async function measureHabits({ quick, rounds, only, progress }) {
  const results = []
  for (const [stack, open] of Object.entries(STACKS)) {
    if (!isChosen(`habits, ${stack}`, only)) continue

    const cleanups = []
    try {
      const { version, habits, pools } = await open(cleanup => cleanups.unshift(cleanup))
      const rows = []
      for (const [name, habit] of Object.entries(habits)) {
        progress(`${stack}: ${name}`)
        rows.push({ habit: name, ...(await compare(pools, habit, { rounds, perTurn: quick ? 18 : 120 })) })
      }
      results.push({ stack, version, rows })
    } finally {
      for (const cleanup of cleanups) await cleanup()
    }
  }
  return results
}

/** Each ratio is taken within a round. */
async function compare(pools, habit, { rounds, perTurn }) {
  const samples = []
  for (let number = 0; number < WARMUP_ROUNDS + rounds; number++) {
    const sample = []
    for (const pool of pools) sample.push(await measureTurn(pool, habit, number * perTurn, perTurn))
    if (number >= WARMUP_ROUNDS) samples.push(sample)
  }

  const ratios = pools.map(({ name }, at) => [name, spread(samples.map(sample => sample[at] / sample[0]))])
  return { plainUs: round(median(samples.map(([plain]) => plain)), 0), toPlain: Object.fromEntries(ratios.slice(1)) }
}

async function measureTurn(pool, habit, firstRow, count) {
  const client = async (_, offset) => {
    for (let n = offset; n < count; n += CLIENTS) await pool.run(habit, (firstRow + n) % ROWS)
  }

  const usedUs = await pool.watch()
  await Promise.all(Array.from({ length: CLIENTS }, client))
  return (await usedUs()) / count
}
