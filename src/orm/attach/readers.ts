/**
 * Joins the settings of a writer and its readers into those of one ORM with `replication`, so that `keepRouting` does the rest.
 *
 * Connections belong to servers and not to instances, because a read may move. So a server's role decides whose hooks set up
 * its connections. Going by the address alone would give a promoted replica the reader's hooks, which may make it read-only.
 */
import { ConfigurationError } from '../../core/support/errors.js'
import { sideOfNode } from '../../engines/sql/options/side-of-node.js'
import type { Member } from './member.js'
import type { AttachedNode, Connection, DriverOptions, OrmEngine, OrmSettings } from './orm-engine.js'
import { refusalOfReader } from './reader-refusals.js'

type Hook = (connection: Connection) => unknown

export class Readers {
  readonly #engine: OrmEngine
  readonly #writer: Member
  readonly #readers: readonly Member[]
  readonly #nodes: () => readonly AttachedNode[]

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

    const isKept = (reader: Member) => (reader.isOpen && !reader.pending) || !this.#refusalOf(reader, writer)
    return this.#join(writer, this.#readers.map(current).filter(isKept))
  }

  /** The instance whose hooks set up this connection. */
  ownerOf(connection: Connection): Member {
    // mysql2 keeps its options in `config`, and pg on the client.
    const { host, port, socketPath } = Reflect.get(connection, 'config') ?? connection
    const address = this.#addressOf({ host, port, socketPath })

    const node = this.#nodes().find(({ spec }) => spec.address === address)
    return node === undefined ? this.#writer : this.ownerOfNode(node)
  }

  /** A replica that no reader names, such as a former primary, belongs to the first reader. */
  ownerOfNode(node: AttachedNode): Member {
    if (sideOfNode(node) === 'primary') return this.#writer

    const isOfNode = ({ primary }: OrmSettings) => this.#addressOf(primary) === node.spec.address
    const named = this.#readers.find(({ settings }) => readServersOf(settings).some(isOfNode))
    return named ?? this.#readers[0]!
  }

  #join(writer: Member, readers: readonly Member[]): OrmSettings {
    refuseReplication(writer)
    for (const reader of readers) {
      const refusal = this.#refusalOf(reader, writer)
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
      limits: writer.settings.limits,
      setUp: connection => setUpWith(this.ownerOf(connection).settings, connection),
      setUpHooks: () => hooksOf(members),
    }
  }

  #refusalOf(reader: Member, writer: Member): ConfigurationError | undefined {
    const hasOtherPrimary = reader.settings.replicas.length > 0 && !this.#isSameServer(reader.settings, writer.settings)
    if (!hasOtherPrimary) return refusalOfReader(this.#engine, reader, writer)

    const [own, other] = [reader, writer].map(({ settings }) => this.#addressOf(settings.primary))
    return new ConfigurationError(
      `attach(): ${reader.name} has the option replication, but its primary (${own}) is not the writer's server (${other}). Connect both to the primary in the same way, or leave this instance out of readers`,
    )
  }

  /** A `stream` function, as of a cloud's connector, leads to its own server whatever the address. */
  #isSameServer({ primary: one }: OrmSettings, { primary: other }: OrmSettings): boolean {
    return one.stream === other.stream && this.#addressOf(one) === this.#addressOf(other)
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

export async function setUpWith({ setUp, primary }: OrmSettings, connection: Connection): Promise<void> {
  await setUp?.(connection)
  await (primary.onConnect as Hook | undefined)?.(connection)
}

/** Runs at each checkout, so it builds only one list. */
export function hooksOf(members: readonly Member[]): unknown[] {
  const hooks: unknown[] = []
  for (const { settings } of members) {
    const { setUp, setUpHooks, primary } = settings
    if (setUpHooks !== undefined) hooks.push(...setUpHooks())
    else if (setUp !== undefined) hooks.push(setUp)
    if (primary.onConnect !== undefined) hooks.push(primary.onConnect)
  }
  return hooks
}
