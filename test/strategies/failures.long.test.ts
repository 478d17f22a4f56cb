/** Takes each strategy through the failures in the table of docs/advanced/strategies.md. */
import { describe, expect, test } from 'vitest'
import { startCluster } from '../../src/testing/index.ts'
import { IN_ONE_CLUSTER, IN_REGIONS, oneCluster, twoRegions } from './deployments.ts'
import { FAILURES, testFailures } from './failures.ts'
import { ALL_REPLICAS_LAG } from './lagging-replicas.ts'
import { MANUAL_COLUMNS, MANUAL_ROWS } from './manual-table.ts'

test('the manual has exactly the rows and columns that are tested', () => {
  expect([...MANUAL_ROWS].sort()).toEqual([...IN_ONE_CLUSTER, ...IN_REGIONS].sort())
  expect(MANUAL_COLUMNS).toEqual([ALL_REPLICAS_LAG, ...FAILURES.flatMap(({ columns }) => Object.keys(columns))])
})

describe('one cluster, on PostgreSQL', () => testFailures(IN_ONE_CLUSTER, () => oneCluster(startCluster)))
describe('two regions', () => testFailures(IN_REGIONS, twoRegions))
