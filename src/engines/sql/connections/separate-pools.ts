/**
 * The connections to a primary that belong to one of the application's pools alone: the read pool, or the pool for the primary
 * of a reader with `replication`. They are opened on demand, with that pool's login, size and setup.
 *
 * Borrowing the writer's connections would give a read that moves the writer's privileges, and neither pool could wait for the
 * other without the risk of a deadlock.
 */
import { isReadPool, READ_POOL, type SeparatePool, type Share } from '../../../core/fairness/pool-shares.ts'
import type { Node } from '../../../core/node/node.ts'
import { sideOfNode } from '../options/side-of-node.ts'

/** A pool option of the adapters: the driver's options for the read pool, while no replica supplies them. */
export const READER_OPTIONS = Symbol("the read pool's options")

/** A pool option of the adapters: the replicas' options are those of readers, which may convert values in their own way. */
export const HAS_READERS = Symbol('the replicas are those of readers')

/** A property, and no `WeakMap`, because listeners may get an object that inherits from the driver's connection. */
const OWNER = Symbol('separate pool')

export function markAsOf(pool: SeparatePool, connection: object): void {
  Object.defineProperty(connection, OWNER, { value: pool })
}

/** `undefined`: it is one of its server's ordinary connections. */
export function separatePoolOf(connection: object): SeparatePool | undefined {
  return Reflect.get(connection, OWNER)
}

/** At PlanetScale, a suffix such as `|replica` chooses the server, and is no part of the user's name. */
export function serverSuffixOf(user: string | undefined): string | undefined {
  return user?.match(/\|.*/)?.[0]
}

export function withoutServerSuffix(user: string | undefined): string | undefined {
  return user?.replace(/\|.*/, '')
}

export interface SeparateConnections {
  /** Closes the idle connections now, and the others when they are released. */
  endAll(): void
}

export interface SeparatePoolsContext<C> {
  readonly node: Node
  /** The driver's options for the read pool. It returns the same object until they change. */
  readerOptions(): object
  open(pool: SeparatePool, options: object): C
}

/** The separate connections of one server. */
export class SeparatePools<C extends SeparateConnections> {
  /** Includes those with outdated options, whose last users may still be working. */
  readonly all: C[] = []
  readonly #context: SeparatePoolsContext<C>
  readonly #current = new Map<SeparatePool, { readonly options: object; readonly connections: C }>()

  constructor(context: SeparatePoolsContext<C>) {
    this.#context = context
  }

  /** Whether a request must not get one of the server's ordinary connections. */
  appliesTo(share: Share | undefined): share is SeparatePool {
    return typeof share === 'object' && sideOfNode(this.#context) === 'primary'
  }

  /** Opens no connection. */
  of(share: SeparatePool): C {
    const pool = isReadPool(share) ? READ_POOL : share
    const options = pool.options?.() ?? this.#context.readerOptions()
    const current = this.#current.get(pool)
    if (current?.options === options) return current.connections

    current?.connections.endAll()
    const connections = this.#context.open(pool, options)
    this.#current.set(pool, { options, connections })
    this.all.push(connections)
    return connections
  }

  /** `undefined`: the pool has not used this server. */
  find(pool: SeparatePool | undefined): C | undefined {
    return pool && this.#current.get(pool)?.connections
  }
}
