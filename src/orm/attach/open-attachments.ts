/** Opens one database for the instances of a call of `attach()`. It changes none of them, so they keep their pools if it fails. */

import { ConfigurationError } from '../../core/support/errors.ts'
import { whenStarted } from '../../engines/sql/when-started.ts'
import { Attachment, query } from './attachment.ts'
import type { Member } from './contract/member.ts'
import type { AttachOptions } from './contract/options.ts'
import type { AdapterDatabase, Connection, OrmEngine, OrmSettings } from './contract/orm-engine.ts'
import { Lifecycle } from './lifecycle.ts'
import type { Named } from './readers/instances.ts'

export interface Opening extends Named {
  readonly settings: OrmSettings
  /** Whether the ORM has yet to connect. Its attachment then stays closed until `reopen()`. */
  readonly startsClosed?: boolean
  /** Called before the database has any connection. */
  onCreate?(attachment: Attachment): void
  /** Loads what the ORM learns from its first connection, such as the server's version. */
  onFirstConnection?(connection: Connection): Promise<void>
  isOrmClosed(): boolean
}

/**
 * Resolves to one attachment per instance, in their order. Rejects, and leaves nothing open, unless a connection with the ORM's
 * settings and hooks works. If all instances start closed, it only checks the configuration.
 */
export async function openAttachments(
  engine: OrmEngine,
  openings: readonly Opening[],
  options: AttachOptions,
): Promise<Attachment[]> {
  const members = openings.map(({ name, settings, startsClosed }): Member => ({ name, settings, isOpen: !startsClosed }))
  const lifecycle = new Lifecycle(engine, members, options)
  const attachments = members.map(member => new Attachment(engine, lifecycle, member))
  for (const [index, { onCreate }] of openings.entries()) onCreate?.(attachments[index]!)

  const { db } = lifecycle
  const open = openings.filter(({ startsClosed }) => !startsClosed)
  if (open.length > 0) await start(engine, lifecycle, open)
  lifecycle.compareParsers()

  if (open.length === 0) await db.close()
  return attachments
}

async function start(engine: OrmEngine, lifecycle: Lifecycle, openings: readonly Opening[]): Promise<void> {
  const db = await whenStarted(lifecycle.db)

  try {
    await tryConnection(engine, db, openings)
    await lifecycle.compareConnections()
    await lifecycle.tryReadPool()
    lifecycle.releaseProcess()
    if (openings.some(each => each.isOrmClosed())) throw new ConfigurationError('the ORM was closed before attach() had finished')
  } catch (error) {
    await db.close()
    throw error
  }
}

/** Like `tidemark()`, this must work while only replicas answer. */
async function tryConnection(engine: OrmEngine, db: AdapterDatabase, openings: readonly Opening[]): Promise<void> {
  const hasPrimary = db.status().some(({ role, usable }) => role === 'primary' && usable)
  const connection = await engine.checkOut(hasPrimary ? db.background.pool : db.eventual.pool)

  try {
    await query(connection, hasPrimary ? '/* tidemark: primary */ SELECT 1' : 'SELECT 1')
    for (const { onFirstConnection } of openings) await onFirstConnection?.(connection)
  } finally {
    engine.release(connection, false)
  }
}
