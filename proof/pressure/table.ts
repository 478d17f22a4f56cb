/** The rows of the comparison, in batches. Most of a row's time is waiting, so the rows of a batch run together. */
import { DRIVER_POOLS } from './drivers.ts'
import {
  KNEX_INSTANCES,
  SEQUELIZE_INSTANCES,
  SEQUELIZE_REPLICATED_READER,
  sequelizeReplication,
  TYPEORM_INSTANCES,
  TYPEORM_REPLICATED_READER,
  typeormReplication,
} from './orms.ts'
import { CONDITIONS, type Condition, type Row, SETTINGS, type Setting } from './row.ts'
import type { Stack } from './stack.ts'

export interface Batch {
  readonly name: string
  readonly rows: readonly Row[]
}

const SIZES = [1, 4]
const { noLag, paused, silent, both } = CONDITIONS
const { defaults, protected: limited, reports, store, balanced, off, timeouts } = SETTINGS

function batchOf(stacks: Stack[], settings: Setting[], conditions: Condition[]): Batch {
  const names = (parts: { name: string }[]) => parts.map(({ name }) => name).join(' and ')
  const rows = stacks.flatMap(stack =>
    settings.flatMap(setting => conditions.flatMap(condition => SIZES.map(size => ({ stack, size, setting, condition })))),
  )
  return { name: `${names(stacks)}, with ${names(settings)}`, rows }
}

export const FULL_TABLE: readonly Batch[] = [
  batchOf([DRIVER_POOLS], [defaults, limited], [noLag, paused, silent, both]),
  batchOf([DRIVER_POOLS], [reports, timeouts], [noLag, paused, silent, both]),
  batchOf([DRIVER_POOLS], [store, balanced, off], [noLag, paused, silent]),
  batchOf([KNEX_INSTANCES], [defaults, limited], [noLag, paused, silent]),
  batchOf([SEQUELIZE_INSTANCES], [defaults, limited], [noLag, paused, silent]),
  batchOf([TYPEORM_INSTANCES], [defaults, limited], [noLag, paused, silent]),
  batchOf([sequelizeReplication(true)], [defaults, limited], [noLag, paused, silent]),
  batchOf([typeormReplication(true)], [defaults, limited], [noLag, paused, silent]),
  batchOf([SEQUELIZE_REPLICATED_READER], [defaults, limited], [noLag, paused, silent]),
  batchOf([TYPEORM_REPLICATED_READER], [defaults, limited], [noLag, paused, silent]),
  // These act as `db.pool`, whose reads wait for a silent primary, and for which a limit on the primary limits a job.
  batchOf([sequelizeReplication(false), typeormReplication(false)], [defaults], [noLag, paused]),
]

/** Each condition, each size and each setting that limits a read occurs at least once. */
export const SHORT_TABLE: readonly Batch[] = [
  {
    name: 'a sample of the table',
    rows: [
      { stack: DRIVER_POOLS, size: 4, setting: limited, condition: noLag },
      { stack: DRIVER_POOLS, size: 1, setting: reports, condition: noLag },
      { stack: DRIVER_POOLS, size: 1, setting: defaults, condition: paused },
      { stack: DRIVER_POOLS, size: 4, setting: defaults, condition: paused },
      { stack: DRIVER_POOLS, size: 4, setting: defaults, condition: silent },
      { stack: KNEX_INSTANCES, size: 4, setting: defaults, condition: paused },
      { stack: SEQUELIZE_INSTANCES, size: 1, setting: defaults, condition: paused },
      { stack: TYPEORM_INSTANCES, size: 4, setting: defaults, condition: noLag },
      { stack: SEQUELIZE_REPLICATED_READER, size: 1, setting: defaults, condition: paused },
      { stack: TYPEORM_REPLICATED_READER, size: 4, setting: defaults, condition: paused },
      { stack: sequelizeReplication(false), size: 4, setting: defaults, condition: paused },
    ],
  },
]
