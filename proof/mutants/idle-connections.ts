/** The rules for the connections that stay out of the driver's pool for a moment, and for taking an idle one from that pool. */
import { mutantsOf, type SourceMutant } from './mutant.ts'

const frozen = (name: string) => ['test/postgres/connections/frozen-process.test.ts', name] as const
const fake = (name: string) => ['test/postgres/connections/fake-timers.test.ts', name] as const
const parity = (name: string) => ['test/engines/parity-idle.long.test.ts', `with Tidemark ${name}`] as const

const GOES_BACK = frozen("each connection that rests goes back to the driver's pool")
const SPREAD = [
  'src/engines/postgres/connections/application/idle-leases.test.ts',
  'behind a balanced address, the connection used last is next, whichever server has answered last',
] as const
const LIFETIME = parity('a busy connection to a balanced address gets no further read after its lifetime')
const OVERDUE = frozen('with allowExitOnIdle, closing an overdue connection does not keep the process alive')
const ENDED = frozen("closing an idle process's own connections does not keep it alive")
const WITHOUT_TICK = [
  'test/orm/readers/readers.long.test.ts',
  "readers, on PostgreSQL with Knex no statement needs process.nextTick, which Jest's fake timers hold back",
] as const

const SEARCH = `const index = this.#leases.findLastIndex(({ tag }) => this.#reuse.isCurrent(tag))
    if (index >= 0) return this.#leases.splice(index, 1)[0]
    const last = this.#leases.at(-1)`

export const IDLE_CONNECTION_MUTANTS: readonly SourceMutant[] = [
  ...mutantsOf('src/engines/postgres/connections/application/idle-leases.ts', [
    ['idle-never-swept', 'this.#sweeper ??= this.#startSweeper()', '', GOES_BACK],
    ['idle-swept-once', 'this.#leases.length > 0 ? this.#startSweeper() : undefined', 'undefined', GOES_BACK],
    ['idle-favours-one-server', 'const last = this.#leases.at(-1)', SEARCH, SPREAD],
    ['idle-outlives-lifetime', ' || maxLifetimeSeconds || ', ' || ', LIFETIME],
    ['overdue-socket-holds-process', '(lease, lease.tag.broken)', '(lease, this.#reuse.isExpired(lease.tag))', OVERDUE],
    ['ended-client-kept', ' && isQueryable(connection)', '', frozen('a client that was ended does not become idle')],
  ]),
  ...mutantsOf('src/engines/postgres/driver/clients/idle-clients.ts', [
    ['idle-waits-for-tick', '_idle?.at(-1)?.client', 'undefined', WITHOUT_TICK],
    ['idle-timer-survives-use', 'stopTimer(internals._idle.at(-1)!)', '', fake('a connection in use has no idle timer')],
  ]),
  ...mutantsOf('src/engines/postgres/connections/application/reuse-rules.ts', [
    [
      'idle-ignores-min',
      ' && this.#pool.totalCount > min',
      '',
      frozen('idle connections close without a further request, down to a min of 1'),
    ],
  ]),
  ...mutantsOf('src/engines/postgres/connections/application/connections.ts', [
    ['ended-socket-holds-process', 'allowExit(idle)', '{}', ENDED],
    ['idle-timer-survives-close', 'stopIdleTimers(this.pool)', '', fake('close() leaves no idle timer')],
    [
      'idle-since-first-use',
      'tag.idleSince = ',
      'tag.idleSince ??= ',
      frozen('each use of an idle connection postpones its end'),
    ],
  ]),
]
