/**
 * Refuses a reader whose reads would change when they move to the primary, where they get a connection of the writer. A
 * difference that affects only some reads, such as a limit or a timeout, may be intended, and is logged instead.
 *
 * The configurations are always compared. What a hook sets shows only on a connection, so those are compared too, but only
 * where the servers answer: a replica that is down must not keep the application from starting.
 */
import { isDeepStrictEqual } from 'node:util'
import { ConfigurationError } from '../../core/support/errors.js'
import { READ_ONLY_USER } from '../../engines/sql/send/refusals.js'
import type { Member } from './member.js'
import { onNode } from './on-node.js'
import type { AttachedNode, OrmEngine, OrmSettings } from './orm-engine.js'

const MIN_WAIT_MS = 5_000
/** The options of `pg` and `mysql2` that hold the application's functions for converting values. */
const PARSERS = ['types', 'typeCast']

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

/** Returns lines for the log. Two functions may well do the same, which cannot be checked, so they are no reason to refuse. */
export function compareParsers({ name, settings: own }: Member, { settings: other }: Member): string[] {
  if (own.hasOrmParsers && other.hasOrmParsers) return []

  const servers = [own.primary, ...own.replicas]
  const differs = (option: string) =>
    servers.some(server => server[option] && !isDeepStrictEqual(server[option], other.primary[option]))

  return PARSERS.filter(differs).map(
    option =>
      `${name} and the writer have different functions in the option ${option}. A read that moves to the primary uses the writer's, so its values may differ. Define ${option} once, and pass it to both`,
  )
}

interface Comparison {
  readonly engine: OrmEngine
  readonly nodes: readonly AttachedNode[]
  readonly waitMs: number | undefined
  ownerOf(node: AttachedNode): Member
}

/**
 * Rejects with {@link ConfigurationError} if a replica's connections differ from the primary's in what a hook has set.
 * Resolves to a line for the log about each difference that is tolerated.
 * A difference between the servers' own defaults is left to the engine, because it may appear at any time.
 */
export async function compareConnections({ engine, nodes, waitMs = 0, ownerOf }: Comparison): Promise<string[]> {
  const primary = nodes.find(({ node }) => node.role === 'primary' && node.usable)
  const replicas = nodes.filter(({ node }) => node.role === 'replica')
  if (primary === undefined || replicas.length === 0) return []

  const ask = (node: AttachedNode) => onNode(node, Math.max(waitMs, MIN_WAIT_MS), engine.settingsOn)
  const [ofPrimary, ...ofReplicas] = await Promise.all([primary, ...replicas].map(ask))

  const lines = new Set<string>()
  for (const [index, settings = {}] of ofReplicas.entries()) {
    const reader = ownerOf(replicas[index]!)

    for (const [name, own] of Object.entries(settings)) {
      const other = ofPrimary?.[name]
      if (other === undefined || own.key === other.key || (own.isDefault && other.isDefault)) continue
      if (!own.mayDiffer) throw refusal(reader, name, own.shown, other.shown)
      lines.add(warning(reader, name, own.shown, other.shown))
    }
  }
  return [...lines]
}

function refusal(reader: Member, setting: string, own: string | undefined, other: string | undefined): ConfigurationError {
  const recipe = setting === 'user' ? `. ${READ_ONLY_USER}` : ''
  return new ConfigurationError(
    `attach(): ${difference(reader, setting, own, other)}. A read that moves to the primary could not keep it. Give both the same ${setting}, or leave this instance out of readers${recipe}`,
  )
}

function warning(reader: Member, setting: string, own: string, other: string): string {
  return `${difference(reader, setting, own, other)}. A read that moves to the primary gets the writer's. If your reads depend on it, give both the same ${setting}`
}

function difference({ name }: Member, setting: string, own: string | undefined, other: string | undefined): string {
  const quoted = (value: string | undefined) => (value ? `"${value}"` : 'none')
  return `${name} has another ${setting} than the writer: ${quoted(own)}, and the writer has ${quoted(other)}`
}
