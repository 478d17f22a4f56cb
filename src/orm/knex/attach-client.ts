import { claim } from '../attach/attach-once.js'
import type { Attachment } from '../attach/attachment.js'
import type { OrmEngine } from '../attach/contract/orm-engine.js'
import { checkPoolConfig } from './check-knex.js'
import { extendClient } from './extend-client.js'
import type { KnexClient, KnexConfig, TarnPool, ToKnexError } from './internals.js'
import { knexSettings } from './knex-settings.js'
import { emitAcquireFail } from './pool-events.js'
import { redirectPool } from './redirect-pool.js'

export interface Takeover {
  readonly attachment: Attachment
  readonly engine: OrmEngine
  /** A `KnexTimeoutError` of the application's copy of Knex. */
  readonly timeout: Error
}

/** Redirects the client's pool, and each pool that `initialize()` makes later. */
export function attachClient(client: KnexClient, pool: TarnPool, { attachment, engine, timeout }: Takeover): void {
  const toKnexError: ToKnexError = (cause, connection) => {
    const failure = attachment.connectFailureOf(cause)
    const error = failure?.isTimeout ? Object.assign(Reflect.construct(timeout.constructor, [timeout.message]), { cause }) : cause

    if (failure !== undefined && connection !== undefined) emitAcquireFail(connection, error)
    return error
  }
  const redirect = (each: TarnPool) => {
    redirectPool(client, each, attachment, toKnexError)
    claim(each, attachment)
  }

  let lastConfig: KnexConfig = client.config
  const onNewPool = (newPool: TarnPool, config: KnexConfig) => {
    checkPoolConfig(config)
    const isChanged = config.pool !== lastConfig.pool
    lastConfig = config

    attachment.reopen(() => knexSettings(client, config, newPool, engine), { isChanged }).catch(() => {})
    redirect(newPool)
  }

  redirect(pool)
  extendClient(client, attachment, toKnexError, onNewPool)
}
