/**
 * Refuses a reader whose reads would change on another reader's replica, because any replica may serve any reader. A difference
 * that affects only some reads, such as a limit or a timeout, may be intended, and is logged instead. Readers may differ from the
 * writer in all but their database, because they have their own connections to the primary.
 *
 * The configurations are always compared. What a hook sets shows only on a connection, so those are compared too, but only
 * where the servers answer: a replica that is down must not keep the application from starting.
 */
import { isDeepStrictEqual } from 'node:util'
import { ConfigurationError } from '../../../core/support/errors.ts'
import { withoutServerSuffix } from '../../../engines/sql/connections/separate-pools.ts'
import type { Member } from '../contract/member.ts'
import type { AttachedNode, DriverOptions, OrmEngine, OrmSettings } from '../contract/orm-engine.ts'
import { onNode } from './on-node.ts'

const MIN_WAIT_MS = 5_000
/** The options of `pg` and `mysql2` that hold the application's functions for converting values. */
const PARSERS = ['types', 'typeCast']

interface Others {
  readonly writer: Member
  /** The reader with which all others must agree. */
  readonly first: Member
}

/** Compares the configurations. `undefined`: the reader fits. */
export function refusalOfReader(engine: OrmEngine, reader: Member, { writer, first }: Others): ConfigurationError | undefined {
  const { database } = engine.destinationOf(writer.settings.primary)
  for (const server of [reader.settings.primary, ...reader.settings.replicas]) {
    const own = engine.destinationOf(server).database
    if (own !== database) return refusal(reader, writer, 'database', own, database)
  }

  const [other = {}] = configuredIn(engine, first.settings)
  for (const own of configuredIn(engine, reader.settings)) {
    const setting = Object.keys({ ...own, ...other }).find(name => own[name] !== other[name])
    if (setting !== undefined) return refusal(reader, first, setting, own[setting], other[setting])
  }
  return undefined
}

function configuredIn(engine: OrmEngine, settings: OrmSettings): Record<string, string | undefined>[] {
  return serversToRead(settings).map(server => {
    const user = withoutServerSuffix(engine.destinationOf(server).user)
    return { user, ...engine.settingsIn(server), ...settings.session }
  })
}

function serversToRead({ primary, replicas }: OrmSettings): readonly DriverOptions[] {
  return replicas.length > 0 ? replicas : [primary]
}

/** Returns lines for the log. Two functions may well do the same, which cannot be checked, so they are no reason to refuse. */
export function compareParsers({ name, settings: own }: Member, first: Member): string[] {
  if (own.hasOrmParsers && first.settings.hasOrmParsers) return []

  const [other] = serversToRead(first.settings)
  const differs = (option: string) =>
    serversToRead(own).some(server => server[option] && !isDeepStrictEqual(server[option], other?.[option]))

  return PARSERS.filter(differs).map(
    option =>
      `${name} and ${first.name} have different functions in the option ${option}. Any replica may serve any reader, so a read's values may differ. Define ${option} once, and pass it to both`,
  )
}

interface Comparison {
  readonly engine: OrmEngine
  readonly nodes: readonly AttachedNode[]
  readonly waitMs: number | undefined
  ownerOf(node: AttachedNode): Member
}

/**
 * Rejects with {@link ConfigurationError} if a replica's connections differ from another's in what a hook has set.
 * Resolves to a line for the log about each difference that is tolerated.
 * A difference between the servers' own defaults is left to the engine, because it may appear at any time.
 */
export async function compareConnections({ engine, nodes, waitMs = 0, ownerOf }: Comparison): Promise<string[]> {
  const replicas = nodes.filter(({ node }) => node.role === 'replica')
  if (new Set(replicas.map(ownerOf)).size < 2) return []

  const ask = async (node: AttachedNode) => {
    const settings = await onNode(node, Math.max(waitMs, MIN_WAIT_MS), engine.settingsOn)
    return settings === undefined ? [] : [{ reader: ownerOf(node), settings }]
  }
  const [first, ...others] = (await Promise.all(replicas.map(ask))).flat()
  if (first === undefined) return []

  const lines = new Set<string>()
  for (const { reader, settings } of others.filter(each => each.reader !== first.reader)) {
    for (const [name, own] of Object.entries(settings)) {
      const other = first.settings[name]
      if (other === undefined || own.key === other.key || (own.isDefault && other.isDefault)) continue
      if (!own.mayDiffer) throw refusal(reader, first.reader, name, own.shown, other.shown)

      const found = difference(reader, first.reader, name, own.shown, other.shown)
      lines.add(`${found}. Any replica may serve any reader. If your reads depend on it, give both the same ${name}`)
    }
  }
  return [...lines]
}

type Value = string | undefined

function refusal(reader: Member, compared: Member, setting: string, own: Value, other: Value): ConfigurationError {
  return new ConfigurationError(
    `attach(): ${difference(reader, compared, setting, own, other)}. A read may run on either server. Give both the same ${setting}, or leave this instance out of readers`,
  )
}

function difference({ name }: Member, compared: Member, setting: string, own: Value, other: Value): string {
  const quoted = (value: Value) => (value ? `"${value}"` : 'none')
  return `${name} has another ${setting} than ${compared.name}: ${quoted(own)}, and ${compared.name} has ${quoted(other)}`
}
