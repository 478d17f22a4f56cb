import { QueryTypes, Sequelize } from 'sequelize'
import { attach } from '../../../src/orm/sequelize/index.ts'
import { REPLICA, type Servers } from '../servers.ts'
import { always, type Hook, type HookTable, member, onArgument, onResult, type Use } from './hook-table.ts'

const onHook = (name: string) => ({
  name: `hook ${name}`,
  add: (orm: Sequelize, use: Use) => orm.addHook(name as never, use as never),
})

const HOOKS: Hook<Sequelize>[] = [
  { name: 'option pool.validate', before: 'refused', config: use => ({ pool: { validate: use } }) },

  { ...onHook('afterConnect'), ...always('sets up'), habits: true },
  { ...onHook('afterPoolAcquire'), ...always('sets tenant'), habits: true },
  {
    name: 'hook beforeQuery',
    ...always('sets tenant'),
    add: (orm, use) => orm.addHook('beforeQuery', async (_, query) => void (await use(member(query, 'connection') as never))),
  },
  ...['beforeConnect', 'beforePoolAcquire', 'afterQuery'].map(name => ({ ...onHook(name), ...always('runs') })),
  { ...onHook('beforeDisconnect'), before: 'refused', after: 'logged' },
  { ...onHook('afterDisconnect'), before: 'refused', after: 'logged' },

  { ...onResult('connectionManager.pool.acquire'), before: 'refused', after: 'sets tenant' },
  { ...onResult('connectionManager.pool.constructor.prototype.acquire'), before: 'refused' },
  { ...onArgument('connectionManager.pool.release'), before: 'logged', after: 'runs' },

  { ...onResult('connectionManager.getConnection'), ...always('sets tenant') },
  { ...onArgument('connectionManager.releaseConnection'), ...always('runs') },
  { ...onResult('connectionManager.connect'), ...always('sets up') },
  { ...onResult('connectionManager._connect'), ...always('refused') },
  { ...onArgument('connectionManager.validate'), ...always('logged') },
  { ...onArgument('connectionManager.disconnect'), ...always('logged') },
]

export function sequelizeHooks({ engine, login }: Servers): HookTable<Sequelize> {
  const loginOf = (node?: string) => ({ ...login(node), username: login().user })
  const config = () => ({ replication: { write: loginOf(), read: [loginOf(REPLICA)] } })

  return {
    hooks: [...HOOKS, { ...onResult('connectionManager.pool.read.acquire'), config, before: 'refused', after: 'sets tenant' }],
    create: more => new Sequelize({ dialect: engine, ...loginOf(), logging: false, ...more }),
    attach,
    query: (orm, text) => orm.query(text, text.startsWith('SELECT') ? { type: QueryTypes.SELECT } : {}),
    close: orm => orm.close(),
  }
}
