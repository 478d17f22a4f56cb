/**
 * A policy decides which server answers a read. All policies have one interface, so the photo application's code is
 * the same under each. This file has two policies: any replica, and always the primary. `tidemark-policy.ts` and
 * `tokenless-policies.ts` have the others.
 */
import type { IncomingMessage, RequestListener, ServerResponse } from 'node:http'
import type { Outcome } from '../../../core/events/outcome.ts'
import type { LogPosition } from './replication-log.ts'
import type { PolicyName } from './scoreboard.ts'

/** The application's access to its photos, for one request. */
export interface Store {
  write<R extends object>(sql: string, values: readonly unknown[]): Promise<R[]>
  /**
   * Reads from the server that the policy chooses. `cache`: a key for data that only this reader writes. With a key, the answer
   * may come from the reader's own cache in memory.
   */
  read<R extends object>(sql: string, values: readonly unknown[], cache?: string): Promise<ServedRows<R>>
  /** After a write, stores the rows that a read with this `cache` key would return. Absent if the policy has no cache. */
  put?(cache: string, rows: readonly object[]): void
  /** The name of the write policy that this request's write did not meet in time, if any. The write is committed anyway. */
  unmetWritePolicy?(): string | undefined
  /** The reader's token. Absent without Tidemark. */
  token?(): string
}

/** The first segment of a policy's URLs. */
export function pathOf(policy: string): string {
  return policy.replace(' ', '-')
}

/** Each policy has a table of photos of its own, so all can run at once and none profits from the writes of another. */
export function tableOf(policy: string): string {
  return `photos_${policy.replace(/\W/, '_')}`
}

/** Where a read ran. Only a read through Tidemark has an outcome and a token. */
export interface ReadRoute {
  /** The node that served the read. */
  readonly node: string
  readonly outcome?: Outcome
  readonly token?: LogPosition | undefined
}

export interface ServedRows<R> extends ReadRoute {
  readonly rows: R[]
  /** Whether Tidemark has reported that the rows may lack a write of the reader. */
  readonly mayLack: boolean
}

export type StoreHandler = (req: IncomingMessage, res: ServerResponse, store: Store) => Promise<void>

export interface Policy<Name extends string = string> {
  readonly name: Name
  listener(handler: StoreHandler): RequestListener
}

/** A pool of the plain driver. */
export interface RawPool {
  query(sql: string, values: unknown[]): Promise<unknown>
  end(): Promise<void>
}

/** The rows in a result of `pg` or of `mysql2`. For an INSERT, mysql2 gives only the new row's id. */
export function rowsIn<R>(result: unknown): R[] {
  const rows = Array.isArray(result) ? result[0] : (result as { readonly rows: unknown }).rows
  return Array.isArray(rows) ? rows : [{ id: rows.insertId } as R]
}

export interface NamedPool {
  readonly node: string
  readonly pool: RawPool
}

/** The nodes by their current roles. The primary may be down. The list of replicas has only running nodes. */
export interface Roles {
  readonly primary: NamedPool
  readonly replicas: readonly NamedPool[]
  /** Resolves when no promotion is running. */
  readonly promoted?: Promise<unknown>
}

/** Reads from a random replica, which may lack the reader's own writes. */
export function anyReplica(roles: () => Roles): Policy<PolicyName> {
  return plain('any replica', roles, ({ primary, replicas }) => replicas[Math.floor(Math.random() * replicas.length)] ?? primary)
}

export function onlyPrimary(roles: () => Roles): Policy<PolicyName> {
  return plain('primary', roles, ({ primary }) => primary)
}

/**
 * Creates a policy without Tidemark: `choose` picks the server for each read. Like Tidemark, it waits out a promotion.
 * Otherwise the outage would count against the policies without Tidemark.
 */
export function plain<Name extends string>(name: Name, roles: () => Roles, choose: (roles: Roles) => NamedPool): Policy<Name> {
  async function serverFor(pick: (roles: Roles) => NamedPool): Promise<NamedPool> {
    const before = roles()
    const server = pick(before)
    if (server !== before.primary) return server

    await before.promoted
    return roles().primary
  }

  const store: Store = {
    write: async (sql, values) => {
      const { pool } = await serverFor(({ primary }) => primary)
      return rowsIn(await pool.query(sql, [...values]))
    },
    read: async (sql, values) => {
      const { node, pool } = await serverFor(choose)
      return { rows: rowsIn(await pool.query(sql, [...values])), node, mayLack: false }
    },
  }
  return { name, listener: handler => (req, res) => handler(req, res, store) }
}
