import { DataSource } from 'typeorm'
import type { Connection } from '../../../src/orm/attach/contract/orm-engine.ts'
import { attach } from '../../../src/orm/typeorm/index.ts'
import { REPLICA, type Servers } from '../servers.ts'
import { always, type Hook, type HookTable, onEvent, onResult, patch, type Use } from './hook-table.ts'

/** A patch of a pool's method that calls back with a connection. */
function onCallback(path: string) {
  const add = (orm: DataSource, use: Use) =>
    patch(orm, path, (original, ...args: unknown[]) => {
      const done = args.pop() as (...results: unknown[]) => void
      const connecting = new Promise<unknown[]>(resolve => original(...args, (...results: unknown[]) => resolve(results)))
      void connecting.then(results => use(results[1] as Connection).then(() => done(...results)))
    })
  return { name: path, add }
}

/** `initialize()` has opened connections that a listener misses, so this closes the first one of each pool. */
function onNewConnection(path: string, event: string) {
  const { name, add } = onEvent(path, event)
  const addAndReconnect = async (orm: DataSource, use: Use) => {
    add(orm, use)
    for (const obtain of ['obtainMasterConnection', 'obtainSlaveConnection'] as const) {
      const lent = await orm.driver[obtain]()
      if (Array.isArray(lent)) lent[0].release(true)
      else lent.destroy()
    }
  }
  return { name, add: addAndReconnect }
}

const ofEachDriver = (config: () => object): Hook<DataSource>[] => [
  { ...onResult('driver.obtainMasterConnection'), ...always('sets tenant') },
  { ...onResult('driver.obtainSlaveConnection'), config, ...always('sets tenant') },
  {
    name: 'subscriber beforeQuery',
    ...always('sets tenant'),
    add: (orm, use) => orm.subscribers.push({ beforeQuery: ({ queryRunner }) => queryRunner.connect().then(use) }),
  },
]

const ofPostgres = (config: () => object): Hook<DataSource>[] => [
  { name: 'option extra.onConnect', before: 'sets up', config: use => ({ extra: { onConnect: use } }) },
  {
    name: 'option extra.verify',
    before: 'sets up',
    config: use => ({ extra: { verify: (client: Connection, done: () => void) => use(client).then(() => done()) } }),
  },

  { ...onNewConnection('driver.master', 'connect'), ...always('sets up'), habits: true },
  { ...onEvent('driver.master', 'acquire'), ...always('sets tenant'), habits: true },
  { ...onEvent('driver.master', 'release'), ...always('runs') },
  { ...onCallback('driver.master.connect'), before: 'refused', after: 'sets tenant' },

  { ...onNewConnection('driver.slaves.0', 'connect'), config, ...always('logged') },
  { ...onEvent('driver.slaves.0', 'acquire'), config, ...always('sets tenant') },
]

const ofMysql = (config: () => object): Hook<DataSource>[] => [
  { ...onNewConnection('driver.pool', 'connection'), ...always('sets up'), habits: true },
  { ...onEvent('driver.pool', 'acquire'), ...always('sets tenant') },
  { ...onEvent('driver.pool', 'release'), ...always('runs') },
  { ...onCallback('driver.pool.getConnection'), before: 'refused', after: 'sets tenant' },

  { ...onCallback('driver.poolCluster.getConnection'), config, before: 'refused', after: 'sets tenant' },
  { ...onEvent('driver.poolCluster._nodes.SLAVE0.pool', 'acquire'), config, before: 'logged' },
]

export function typeormHooks(servers: Servers): HookTable<DataSource> {
  const address = (node: string) => ({ url: servers.cluster.url(node) })
  const replicated = () => ({ url: undefined, replication: { master: address('primary'), slaves: [address(REPLICA)] } })

  return {
    hooks: [...ofEachDriver(replicated), ...(servers.engine === 'postgres' ? ofPostgres : ofMysql)(replicated)],
    create: config => new DataSource({ type: servers.engine, ...address('primary'), ...config }).initialize(),
    attach,
    query(orm, text) {
      const runner = orm.createQueryRunner('slave')
      return runner.query(text).finally(() => runner.release())
    },
    close: async orm => orm.isInitialized && orm.destroy(),
  }
}
