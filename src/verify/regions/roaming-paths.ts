/** Test users who write in one region, and immediately read in the next one. */
import { primary } from '../../core/routing/primary.ts'
import type { PostgresSession, Tidemark } from '../../engines/postgres/index.ts'
import type { SessionOptions } from '../../modes/sessions/session/session.ts'
import { replica } from '../../modes/strategies/replica.ts'
import { wait } from '../../modes/strategies/wait.ts'
import type { Client, Path, Place, Seen, Written } from '../path.ts'
import { controlClient } from '../paths/control-paths.ts'
import { byPool, bySession, byTransaction, readBy, type Way, writeBy } from '../paths/session-client.ts'
import type { RawNodes } from '../raw-nodes.ts'
import type { Applications } from './applications.ts'
import { VERSIONS_SQL } from './versions.ts'

/** The path whose users stay in one region. Every second user only reads what a user in another region writes. */
export const FOLLOWERS = 'followers'

/** A ladder that waits longer than any replica lags in a run. So replicas serve these reads. */
const REPLICAS_ONLY = [replica(), wait({ budgetMs: 10_000 })]

interface Trip {
  /** How the user sends statements, for example in transactions. Default: one by one, with `session.query`. */
  readonly way?: (session: PostgresSession, db: Tidemark, writes: boolean) => Way
  readonly options?: SessionOptions
  /** Whether the user reads on a device that has no token. Default false. */
  readonly isOnNewDevice?: boolean
  /** The user moves to the next region after each request of this kind. Default: `writes`. */
  readonly travelsAfter?: 'writes' | 'reads' | 'nothing'
}

export function roamingPaths(applications: Applications): Path[] {
  const path = (name: string, tripOf: (index: number) => Trip, rest: Partial<Path> = {}): Path => ({
    name,
    ...rest,
    client: index => new Traveller(applications, index, tripOf(index)),
  })

  return [
    path('single statements', () => ({})),
    path('db.pool', () => ({ way: byPool })),
    path('transactions', () => ({ way: (session, _, writes) => byTransaction(session, !writes) })),
    path('replicas only', () => ({ options: { ladder: REPLICAS_ONLY } })),
    path('primaries only', () => ({ options: { ladder: [primary()] } })),
    path('new device, no token', index => ({ options: { user: `user ${index}` }, isOnNewDevice: true }), { hasNoToken: true }),
    path(
      'monotonic reads',
      index => ({ options: { guarantee: 'monotonic-reads' }, travelsAfter: index % 2 === 0 ? 'writes' : 'reads' }),
      { asked: 'monotonic-reads', readers: true },
    ),
    path(FOLLOWERS, () => ({ travelsAfter: 'nothing' }), { readers: true }),
  ]
}

/** A test user who takes a token from region to region. Each request opens a new session in the region where the user is. */
class Traveller implements Client {
  readonly #applications: Applications
  readonly #trip: Trip
  #region: number
  #token: string | undefined

  constructor(applications: Applications, index: number, trip: Trip) {
    this.#applications = applications
    this.#trip = trip
    this.#region = index
  }

  get place(): Place {
    return this.#applications.place(this.#here)
  }

  write(key: string, value: string): Promise<Written> {
    return this.#inSession(this.#token, true, way => writeBy(way, VERSIONS_SQL, key, value))
  }

  read(key: string): Promise<Seen> {
    const token = this.#trip.isOnNewDevice ? undefined : this.#token
    return this.#inSession(token, false, way => readBy(way, VERSIONS_SQL, key))
  }

  get #here(): string {
    const { names } = this.#applications.regions
    return names[this.#region % names.length]!
  }

  async #inSession<R>(token: string | undefined, writes: boolean, work: (way: Way) => Promise<R>): Promise<R> {
    const { way = bySession, options, isOnNewDevice, travelsAfter = 'writes' } = this.#trip
    const db = this.#applications.of(this.#here)
    const session = db.session(token, options)
    try {
      return await work(way(session, db, writes))
    } finally {
      if (writes || !isOnNewDevice) this.#token = session.token()
      if (travelsAfter === (writes ? 'writes' : 'reads')) this.#region++
    }
  }
}

/** Creates a path without Tidemark: users read from the nearest replica. If no read misses a write, the run proves nothing. */
export function nearestReplicaPath(applications: Applications, raw: RawNodes): Path {
  const { names } = applications.regions
  const client = (index: number): Client => {
    let region = index
    const here = () => names[region % names.length]!
    const plain = controlClient(
      { primary: () => applications.primary(here()), replica: () => applications.place(here()).nearest },
      raw,
      VERSIONS_SQL,
    )
    return {
      write: (key, value) => plain.write(key, value).finally(() => region++),
      read: key => plain.read(key),
      get place() {
        return applications.place(here())
      },
    }
  }

  return { name: 'control nearest replica', client }
}
