/**
 * Under pressure, the two pools fail nothing that two plain pools serve. `proof/pressure` has the workload and the table.
 *
 * For a single run, `TIDEMARK_PRESSURE_SCALE=10` multiplies the concurrency, and `TIDEMARK_PRESSURE_POOLER=pgbouncer` puts
 * PgBouncer in front of each server, which leaves MySQL out.
 */
import { beforeAll, describe, test } from 'vitest'
import { compare } from '../../proof/pressure/compare.ts'
import { Servers } from '../../proof/pressure/servers.ts'
import type { Engine } from '../../proof/pressure/stack.ts'
import { FULL_TABLE, SHORT_TABLE } from '../../proof/pressure/table.ts'
import { describeFlavor, MYSQL_START_MS } from '../support/mysql-flavors.ts'
import { IS_NIGHTLY } from '../support/nightly.ts'
import { PATIENCE_MS } from '../support/patience.ts'

const { TIDEMARK_PRESSURE_SCALE, TIDEMARK_PRESSURE_POOLER } = process.env
const scale = Number(TIDEMARK_PRESSURE_SCALE || 1)
const hasPooler = TIDEMARK_PRESSURE_POOLER === 'pgbouncer'

if (!Number.isInteger(scale) || scale < 1) {
  throw new Error(`TIDEMARK_PRESSURE_SCALE must be a whole number, such as 10, not "${TIDEMARK_PRESSURE_SCALE}"`)
}
if (TIDEMARK_PRESSURE_POOLER && !hasPooler) {
  throw new Error(`TIDEMARK_PRESSURE_POOLER must be "pgbouncer" or unset, not "${TIDEMARK_PRESSURE_POOLER}"`)
}

/** The limit lets every scene hang and be reported. */
const BATCH = { timeout: 40 * scale * PATIENCE_MS }

function testTable(engine: Engine): void {
  let servers: Servers

  beforeAll(async () => {
    servers = await Servers.start(engine, { hasPooler })
    return () => servers.close()
  }, MYSQL_START_MS)

  for (const { name, rows } of IS_NIGHTLY ? FULL_TABLE : SHORT_TABLE) {
    test(`${name} (${rows.length} rows)`, BATCH, async ({ expect, annotate }) => {
      const { finished, failures } = await compare(servers, rows, scale)
      await annotate(`operations finished: ${finished.plain} by the plain pools, ${finished.Tidemark} by Tidemark's`)

      expect(failures.length, `\n${failures.join('\n')}\n`).toBe(0)
      expect(finished.Tidemark).toBe(finished.plain)
    })
  }
}

// The engines take turns. Together their rows would slow the one event loop until a login could miss its deadline.
describe('two pools finish what plain pools finish', () => {
  describe(hasPooler ? 'behind PgBouncer' : 'on PostgreSQL', () => testTable('postgres'))
  if (!hasPooler) describeFlavor('mysql', 'without a pooler', () => testTable('mysql'))
})
