import knex, { type Knex } from 'knex'
import type { Connection } from '../../../src/orm/attach/contract/orm-engine.ts'
import { attach } from '../../../src/orm/knex/index.ts'
import type { Servers } from '../servers.ts'
import { always, type Hook, type HookTable, onArgument, onEvent, onResult, patch, type Use } from './hook-table.ts'

const onPool = (event: string) => onEvent('client.pool', event)

function patchAcquire(orm: Knex, use: Use, path = 'client.pool.acquire'): void {
  patch(orm, path, acquire => {
    const pending: { promise: Promise<Connection> } = acquire()
    return { promise: pending.promise.then(connection => use(connection).then(() => connection)) }
  })
}

const ACQUIRE_OF_ALL_POOLS = 'client.pool.constructor.prototype.acquire'

const HOOKS: Hook<Knex>[] = [
  {
    name: 'option pool.afterCreate',
    before: 'sets up',
    config: use => ({ pool: { afterCreate: (connection: Connection, done: () => void) => use(connection).then(() => done()) } }),
  },
  { name: 'option pool.validate', before: 'refused', config: use => ({ pool: { validate: use } }) },

  { ...onPool('createSuccess'), ...always('sets up'), habits: true },
  { ...onPool('acquireSuccess'), ...always('sets tenant'), habits: true },
  ...['createRequest', 'createSuccess', 'acquireRequest', 'acquireSuccess', 'release'].map(event => ({
    ...onPool(event),
    ...always('runs'),
  })),
  ...['destroyRequest', 'destroySuccess'].map(event => ({ ...onPool(event), ...always('logged') })),

  { name: 'client.pool.acquire', add: patchAcquire, before: 'refused', after: 'sets tenant' },
  { name: ACQUIRE_OF_ALL_POOLS, add: (orm, use) => patchAcquire(orm, use, ACQUIRE_OF_ALL_POOLS), ...always('refused') },
  { ...onArgument('client.pool.release'), before: 'logged', after: 'runs' },
  { ...onResult('client.pool.creator'), ...always('refused') },
  { ...onArgument('client.pool.validate'), ...always('logged') },
  { ...onArgument('client.pool.destroyer'), ...always('logged') },

  { ...onResult('client.acquireConnection'), ...always('sets tenant') },
  { ...onArgument('client.query'), ...always('sets tenant') },
  { ...onArgument('client._query'), ...always('sets tenant') },
  { ...onArgument('client.releaseConnection'), ...always('runs') },
  { ...onResult('client.acquireRawConnection'), ...always('refused') },
  { ...onArgument('client.validateConnection'), ...always('logged') },
  { ...onArgument('client.destroyRawConnection'), ...always('logged') },
]

const OF_POSTGRES: Hook<Knex>[] = [
  { ...onResult('client._acquireOnlyConnection'), ...always('refused') },
  { ...onArgument('client.setSchemaSearchPath'), ...always('refused') },
  { ...onResult('client.constructor.prototype.acquireRawConnection'), before: 'refused' },
]

export function knexHooks({ engine, login }: Servers): HookTable<Knex> {
  return {
    hooks: engine === 'postgres' ? [...HOOKS, ...OF_POSTGRES] : HOOKS,
    create: config =>
      knex({ client: engine === 'postgres' ? 'pg' : 'mysql2', connection: login(), log: { warn() {} }, ...config }),
    attach,
    query: (orm, text) => orm.raw(text).then(result => result.rows ?? result[0]),
    close: orm => orm.destroy(),
  }
}
