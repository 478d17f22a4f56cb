import { claim } from '../attach/attach-once.ts'
import type { Attachment } from '../attach/attachment.ts'
import type { OrmEngine } from '../attach/contract/orm-engine.ts'
import { checkPoolConfig } from './check-knex.ts'
import { extendClient } from './extend-client.ts'
import type { KnexClient, KnexConfig, TarnPool, ToKnexError } from './internals.ts'
import { knexSettings } from './knex-settings.ts'
import { emitAcquireFail } from './pool-events.ts'
import { redirectPool } from './redirect-pool.ts'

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
