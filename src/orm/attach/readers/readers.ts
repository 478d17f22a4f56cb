/**
 * Joins the settings of a writer and its readers into those of one ORM with `replication`, so that `keepRouting` does the rest.
 *
 * A server's role decides whose hooks set up its ordinary connections. Going by the address alone would give a promoted replica
 * the reader's hooks, which may make it read-only. The read pool's own connections to the primary get the first reader's.
 */
import type { SeparatePool } from '../../../core/fairness/pool-shares.ts'
import { ConfigurationError } from '../../../core/support/errors.ts'
import { separatePoolOf, serverSuffixOf } from '../../../engines/sql/connections/separate-pools.ts'
import { sideOfNode } from '../../../engines/sql/options/side-of-node.ts'
import type { Member } from '../contract/member.ts'
import type { AttachOptions } from '../contract/options.ts'
import type { AttachedNode, Connection, DriverOptions, OrmEngine, OrmSettings } from '../contract/orm-engine.ts'
import { refusalOfReader } from './reader-refusals.ts'

type Hook = (connection: Connection) => unknown

export class Readers {
  readonly #engine: OrmEngine
  readonly #writer: Member
  readonly #readers: readonly Member[]
  readonly #nodes: () => readonly AttachedNode[]
  readonly #owners = new Map<SeparatePool, Member>()

  constructor(engine: OrmEngine, [writer, ...readers]: readonly Member[], nodes: () => readonly AttachedNode[]) {
    this.#engine = engine
    this.#writer = writer!
    this.#readers = readers
    this.#nodes = nodes
  }

  /** The settings of the database when it is created. Throws {@link ConfigurationError}. */
  join(): OrmSettings {
    return this.#join(this.#writer, this.#readers)
  }

  /**
   * The settings of the database once `changed` has reconnected with `settings`. Throws {@link ConfigurationError}.
   *
   * To move to another user or database, the application closes all instances and reconnects one after the other. So a reader
   * that has not reconnected yet is left out if it no longer fits.
   */
  rejoin(changed: Member, settings: OrmSettings): OrmSettings {
    const current = (member: Member): Member => (member === changed ? { name: member.name, settings, isOpen: true } : member)
    const writer = current(this.#writer)

    const readers = this.#readers.map(current)
    const isCurrent = (reader: Member) => reader.isOpen && !reader.pending
    const isKept = (reader: Member) => isCurrent(reader) || !this.#refusalOf(reader, writer, readers.find(isCurrent) ?? reader)
    return this.#join(writer, readers.filter(isKept))
  }

  /** For a reader with `replication`: its pool for the primary, which has connections of its own. */
  primaryPoolOf(reader: Member, options: () => AttachOptions): SeparatePool {
    const known = new WeakMap<OrmSettings, DriverOptions>()
    const optionsOf = (settings: OrmSettings): DriverOptions => {
      if (!known.has(settings)) known.set(settings, this.#engine.poolOptions(withoutHooks(settings), options()))
      return known.get(settings) as DriverOptions
    }

    const pool = { isReadOnly: false, options: () => optionsOf(reader.settings) }
    this.#owners.set(pool, reader)
    return pool
  }

  /** The instance whose hooks set up this connection. */
  ownerOf(connection: Connection): Member {
    const pool = separatePoolOf(connection)
    if (pool !== undefined) return this.#owners.get(pool) ?? this.#firstReader

    // mysql2 keeps its options in `config`, and pg on the client.
    const { host, port, socketPath, user } = Reflect.get(connection, 'config') ?? connection
    const address = this.#addressOf({ host, port, socketPath })

    const atAddress = this.#nodes().filter(({ spec }) => spec.address === address)
    const node = atAddress.find(({ spec }) => serverSuffixOf(spec.user) === serverSuffixOf(user)) ?? atAddress[0]
    return node === undefined ? this.#writer : this.ownerOfNode(node)
  }

  /** A replica that no reader names, such as a former primary, belongs to the first reader. */
  ownerOfNode(node: AttachedNode): Member {
    if (sideOfNode(node) === 'primary') return this.#writer

    const isOfNode = ({ primary }: OrmSettings) => this.#addressOf(primary) === node.spec.address
    const named = this.#readers.find(({ settings }) => readServersOf(settings).some(isOfNode))
    return named ?? this.#firstReader
  }

  /** The one that supplies the first replica, and with it the read pool's login on the primary. */
  get #firstReader(): Member {
    const isReplica = (server: OrmSettings) => !this.#isSameServer(server, this.#writer.settings)
    return this.#readers.find(({ settings }) => readServersOf(settings).some(isReplica)) ?? this.#readers[0]!
  }

  #join(writer: Member, readers: readonly Member[]): OrmSettings {
    refuseReplication(writer)
    for (const reader of readers) {
      const refusal = this.#refusalOf(reader, writer, readers[0] ?? reader)
      if (refusal !== undefined) throw refusal
    }

    const all = [writer.settings, ...readers.flatMap(({ settings }) => readServersOf(settings))]
    const isFirstOfServer = (one: OrmSettings, index: number) => all.findIndex(other => this.#isSameServer(one, other)) === index
    const ofReplicas = all.filter(isFirstOfServer).slice(1)
    const members = [this.#writer, ...this.#readers]

    return {
      primary: withoutHook(writer.settings.primary),
      replicas: ofReplicas.map(({ primary }) => withoutHook(primary)),
      readers: ofReplicas,
      onlyReader: ofReplicas.length === 0 && all[1] !== undefined ? withoutHooks(all[1]) : undefined,
      limits: writer.settings.limits,
      setUp: connection => setUpWith(this.ownerOf(connection).settings, connection),
      setUpHooks: () => hooksOf(members),
    }
  }

  #refusalOf(reader: Member, writer: Member, first: Member): ConfigurationError | undefined {
    const hasOtherPrimary = reader.settings.replicas.length > 0 && !this.#isSameServer(reader.settings, writer.settings)
    if (!hasOtherPrimary) return refusalOfReader(this.#engine, reader, { writer, first })

    const [own, other] = [reader, writer].map(({ settings }) => this.#addressOf(settings.primary))
    return new ConfigurationError(
      `attach(): ${reader.name} has the option replication, but its primary (${own}) is not the writer's server (${other}). Connect both to the primary in the same way, or leave this instance out of readers`,
    )
  }

  /** A `stream` function, as of a cloud's connector, leads to its own server whatever the address. So does a user's suffix. */
  #isSameServer({ primary: one }: OrmSettings, { primary: other }: OrmSettings): boolean {
    const [own, others] = [one, other].map(options => serverSuffixOf(this.#engine.destinationOf(options).user))
    return own === others && one.stream === other.stream && this.#addressOf(one) === this.#addressOf(other)
  }

  #addressOf(options: DriverOptions): string {
    return this.#engine.destinationOf(options).address
  }
}

/** Call it for the writer of a call with `readers`. */
export function refuseReplication({ name, settings }: Member): void {
  if (settings.replicas.length === 0) return
  throw new ConfigurationError(
    `attach(): with readers, the first argument must have no replicas, but ${name} has the option replication. List that instance in readers, and pass one for the primary alone as the writer. If it is your only instance, use keepRouting: true instead of readers`,
  )
}

/** A reader with `replication` counts as one reader for each of its replicas. */
function readServersOf(settings: OrmSettings): OrmSettings[] {
  if (settings.replicas.length === 0) return [settings]
  return settings.replicas.map(replica => ({ ...settings, primary: replica, replicas: [] }))
}

/** The driver's option `onConnect` is a hook too, so it must follow the server's role. */
function withoutHook({ onConnect: _, ...others }: DriverOptions): DriverOptions {
  return others
}

function withoutHooks(settings: OrmSettings): OrmSettings {
  return { ...settings, primary: withoutHook(settings.primary) }
}

async function setUpWith({ setUp, primary }: OrmSettings, connection: Connection): Promise<void> {
  await setUp?.(connection)
  await (primary.onConnect as Hook | undefined)?.(connection)
}

/** Runs at each checkout, so it builds only one list. */
function hooksOf(members: readonly Member[]): unknown[] {
  const hooks: unknown[] = []
  for (const { settings } of members) {
    const { setUp, setUpHooks, primary } = settings
    if (setUpHooks !== undefined) hooks.push(...setUpHooks())
    else if (setUp !== undefined) hooks.push(setUp)
    if (primary.onConnect !== undefined) hooks.push(primary.onConnect)
  }
  return hooks
}
