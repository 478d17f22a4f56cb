/**
 * Refuses a reader whose reads would change when they move to the primary, where they get a connection of the writer.
 *
 * The configurations are always compared. What a hook sets shows only on a connection, so those are compared too, but only
 * where the servers answer: a replica that is down must not keep the application from starting.
 */
import { systemClock } from '../../core/support/clock.js'
import { ConfigurationError } from '../../core/support/errors.js'
import { settleWithin } from '../../core/support/settle-within.js'
import type { Member } from './member.js'
import type { AttachedNode, ConnectionSettings, OrmEngine, OrmSettings } from './orm-engine.js'

const MIN_WAIT_MS = 5_000

/** Compares the configurations. `undefined`: the reader fits. */
export function refusalOfReader(engine: OrmEngine, reader: Member, writer: Member): ConfigurationError | undefined {
  const other = configuredIn(engine, writer.settings)

  for (const server of [reader.settings.primary, ...reader.settings.replicas]) {
    const own = configuredIn(engine, { ...reader.settings, primary: server })
    const setting = Object.keys({ ...own, ...other }).find(name => own[name] !== other[name])
    if (setting !== undefined) return refusal(reader, setting, own[setting], other[setting])
  }
  return undefined
}

function configuredIn(engine: OrmEngine, { primary, session }: OrmSettings): Record<string, string | undefined> {
  const { user, database } = engine.destinationOf(primary)
  return { user, database, ...engine.settingsIn(primary), ...session }
}

interface Comparison {
  readonly engine: OrmEngine
  readonly nodes: readonly AttachedNode[]
  readonly waitMs: number | undefined
  ownerOf(node: AttachedNode): Member
}

/**
 * Rejects with {@link ConfigurationError} if a replica's connections differ from the primary's in what a hook has set.
 * A difference between the servers' own defaults is left to the engine, because it may appear at any time.
 */
export async function compareConnections({ engine, nodes, waitMs = 0, ownerOf }: Comparison): Promise<void> {
  const primary = nodes.find(({ node }) => node.role === 'primary' && node.usable)
  const replicas = nodes.filter(({ node }) => node.role === 'replica')
  if (primary === undefined || replicas.length === 0) return

  const ask = (node: AttachedNode) => querySettings(engine, node, Math.max(waitMs, MIN_WAIT_MS))
  const [ofPrimary, ...ofReplicas] = await Promise.all([primary, ...replicas].map(ask))

  for (const [index, settings] of ofReplicas.entries()) {
    for (const [name, own] of Object.entries(settings)) {
      const other = ofPrimary![name]
      if (other === undefined || own.key === other.key || (own.isDefault && other.isDefault)) continue
      throw refusal(ownerOf(replicas[index]!), name, own.shown, other.shown)
    }
  }
}

/** Resolves to no settings if the server does not tell them in time. */
async function querySettings(engine: OrmEngine, node: AttachedNode, waitMs: number): Promise<ConnectionSettings> {
  const lease = await node.acquired(undefined, AbortSignal.timeout(waitMs)).catch(() => undefined)
  if (lease === undefined) return {}

  const answer = await settleWithin(systemClock, waitMs, () => engine.settingsOn(lease))
  lease.release('cause' in answer)
  return 'cause' in answer ? {} : answer.value
}

function refusal({ name }: Member, setting: string, own: string | undefined, other: string | undefined): ConfigurationError {
  const quoted = (value: string | undefined) => (value ? `"${value}"` : 'none')
  return new ConfigurationError(
    `attach(): ${name} has another ${setting} than the writer: ${quoted(own)}, and the writer has ${quoted(other)}. A read that moves to the primary could not keep it. Give both the same ${setting}, or leave this instance out of readers`,
  )
}
