/** What all pools of one database share: mysql2's own objects for its options. They open no socket. */
import { PassThrough } from 'node:stream'
import type { Connection, ConnectionOptions, PoolOptions } from 'mysql2'
import type { Driver } from '../driver/driver.ts'
import { applySettings, SETTINGS, type Settings } from './settings.ts'

export type PoolConfig = PoolOptions & { connectionConfig: ConnectionOptions }

export class Template {
  readonly config: PoolConfig
  /**
   * The status of the connection that was handed out last. It tells whether backslashes escape. A text that is escaped
   * for the wrong mode would be open to SQL injection.
   */
  serverStatus: number | undefined
  readonly driver: Driver
  #formatter: Connection | undefined

  constructor(driver: Driver, options: PoolOptions) {
    this.driver = driver
    // With `maxIdle`, the driver's pool would start a timer.
    const { maxIdle, ...others } = options
    this.config = driver.createPool(others).config as PoolConfig
    if (maxIdle !== undefined) this.config.maxIdle = maxIdle
  }

  /** Runs `work` with a checked-out connection's changed settings, on the connection that it keeps or on a stand-in. */
  withFormatter<R>(kept: Connection | undefined, changed: Settings | undefined, work: (formatter: Connection) => R): R {
    const connection = kept ?? this.#standIn
    const base = kept ? [] : SETTINGS.map(name => [name, this.config.connectionConfig[name]])
    const restore = applySettings(connection, { ...Object.fromEntries(base), ...changed })
    try {
      return work(connection)
    } finally {
      restore()
    }
  }

  /** Escapes and formats for a checked-out connection that keeps none of a server. */
  get #standIn(): Connection {
    const { charsetNumber = 0, noBackslashEscapes = false } = this.config.connectionConfig
    this.#formatter ??= this.driver.createConnection({
      stream: new PassThrough(),
      connectTimeout: 0,
      charsetNumber,
      noBackslashEscapes,
    })
    return Object.assign(this.#formatter, { serverStatus: this.serverStatus ?? 0 })
  }
}
