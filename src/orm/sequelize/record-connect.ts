import { EventEmitter } from 'node:events'
import type { DriverOptions } from '../attach/contract/orm-engine.ts'
import type { ConnectionManager, ServerConfig } from './internals.ts'

export interface RecordedConnect {
  options: DriverOptions
  readonly statements: string[]
}

/**
 * Returns the options that Sequelize gives its driver, and the statements that it sends on a new connection. Sequelize
 * computes both inside `connect()`, with rules that differ between releases. So this runs that method against a driver
 * that only records, and opens no socket.
 */
export async function recordConnect(manager: ConnectionManager, config: ServerConfig): Promise<RecordedConnect> {
  const recorded: RecordedConnect = { options: {}, statements: [] }

  class Recorder extends EventEmitter {
    readonly connection = new EventEmitter()

    constructor(options: DriverOptions) {
      super()
      recorded.options = options
      void Promise.resolve().then(() => this.emit('connect'))
    }

    connect(done: () => void): void {
      done()
    }

    query(text: string, done?: () => void): void {
      recorded.statements.push(text)
      done?.()
    }
  }

  // The recorded type parsers are bound to `recording`, and reach the manager's current types through its prototype.
  const lib = {
    types: Reflect.get(manager.lib, 'types'),
    Client: Recorder,
    createConnection: (options: DriverOptions) => new Recorder(options),
  }
  const recording: ConnectionManager = Object.assign(Object.create(manager), { lib, async _refreshDynamicOIDs() {} })
  await recording.connect({ ...config })
  return recorded
}
