/**
 * Each kind of floor and of uncertainty, after each way to copy a session.
 *
 * Ann has written `old` and then `new`. The only replica, `b`, has `old`, and so has her token. Nothing but the floor or the
 * uncertainty therefore keeps a read from missing `new`. Without a primary, a floor is dropped, and uncertainty fails the read.
 */
import { describe, expect, test } from 'vitest'
import { SimulatedCluster } from '../../proof/simulated/cluster.ts'
import { simulatedDatabase } from '../../proof/simulated/simulated-database.ts'
import type { SimulatedSession } from '../../proof/simulated/simulated-session.ts'
import { redirectToken } from '../../src/http/response/redirect-token.ts'
import { MARK_MS } from '../../src/modes/sessions/store/store-mark.ts'
import { memoryTokenStore, type TokenStore } from '../../src/modes/sessions/store/token-store.ts'
import { UNCERTAIN_HISTORY } from '../../src/modes/sessions/token/history.ts'
import { simulatedWorld } from '../engines/simulated-world.ts'

const ANN = { user: 'ann' }
const CONFIG = { secret: 'a secret for simulated tokens', logger: { warn() {} }, nodes: [{ id: 'a' }, { id: 'b' }] }

const FRESH = 'new from a, read-your-writes'
const DEGRADED = 'old from b, eventual'
const FAILED = 'fails'

/** `marked`: the store lacks `new`, so the mark stands. `recovered`: that mark is over. `empty`: the store has forgotten Ann. */
type StoreState = 'marked' | 'recovered' | 'empty'

async function afterTwoWrites(storeState?: StoreState) {
  const { cluster, simulation, during, pass } = simulatedWorld(each => new SimulatedCluster(each))
  const start = (from: string, store: TokenStore) =>
    during(() => simulatedDatabase(cluster, { ...CONFIG, from, clock: simulation.clock(from), store: storeState && store }))

  // These stores do not say that they are local, so they have a floor.
  const { get, raise } = memoryTokenStore()
  const db = await start('app', { get: storeState === 'empty' ? async () => undefined : get, raise })
  const cutOff = await start('cut-off', { get, raise: () => Promise.reject(new Error('the store is unreachable')) })

  const first = db.session(undefined, ANN)
  await during(() => first.write([['k', 'old']]))
  await during(() => first.read(['k']))
  await pass(2 * MARK_MS)
  const token = first.token()

  cluster.pauseReplay('b')
  await during(() => cutOff.session(token, ANN).write([['k', 'new']]))
  if (storeState === 'recovered') {
    await during(() => cutOff.close())
    await pass(2 * MARK_MS)
  }

  async function read(session: SimulatedSession): Promise<string> {
    const rows = await during(() => session.read(['k']).catch(error => void expect(error.code).toMatch(/^TIDEMARK_NO/)))
    return rows === undefined ? FAILED : `${rows[0]?.value} from ${session.lastOutcome?.node}, ${session.lastOutcome?.guarantee}`
  }

  async function stopPrimary(): Promise<void> {
    cluster.crash('a')
    await pass(3_000)
  }

  return { db, token, during, pass, read, stopPrimary, now: () => simulation.clock('app').wallNow() }
}

type World = Awaited<ReturnType<typeof afterTwoWrites>>

interface Kind {
  readonly store?: StoreState
  /** Whether a token passes it on as a floor, rather than as a write. */
  readonly staysFloor?: boolean
  open(world: World): SimulatedSession
}

const withToken = ({ db, token }: World) => db.session(token, ANN)

const FLOORS: Record<string, Kind> = {
  "the token store's floor": { store: 'recovered', open: withToken },
  "the token store's floor at an unknown position": { store: 'marked', open: withToken },
  'the floor of expired cookies': {
    open({ db, token, now }) {
      const session = db.session(token)
      session.clientTokens.allowForExpired(now())
      return session
    },
  },
  'the floor of a redirect': { staysFloor: true, open: world => world.db.session(redirectToken(withToken(world))) },
}

const UNCERTAINTIES: Record<string, Kind> = {
  'an in-doubt commit': {
    open({ db, token }) {
      const session = db.session(token)
      session.causal.doubt()
      return session
    },
  },
  'an uncertain token': { open: ({ db, token }) => db.session([token, db.session().codec.encode(UNCERTAIN_HISTORY)]) },
  'a user without a token': { open: ({ db }) => db.session(undefined, ANN) },
  'a user whom the token store does not know': { store: 'empty', open: withToken },
}

function nested(inner: SimulatedSession, outer: SimulatedSession): SimulatedSession {
  inner.nestIn(outer)
  return inner
}

function identified(session: SimulatedSession): SimulatedSession {
  void session.identify('ann')
  return session
}

const BY_TOKEN = 'its token, merged into another session'

const COPIES: Record<string, (session: SimulatedSession, world: World) => SimulatedSession> = {
  'no copy': session => session,
  'a fork': session => session.fork(),
  'a fork of a fork': session => session.fork().fork(),
  'after it has merged its fork': session => session.merge(session.fork()),
  'after it has merged a token': (session, { token }) => session.merge(token),
  'merged into a session of the user': (session, world) => withToken(world).merge(session),
  'merged into an anonymous session': (session, { db }) => db.session().merge(session),
  [BY_TOKEN]: (session, { db }) => db.session().merge(session.token()),
  'a nested request of the user': (session, world) => nested(withToken(world), session),
  'an anonymous nested request': (session, { db }) => nested(db.session(), session),
  'after identify()': session => identified(session),
  'a nested request after identify()': (session, { db, token }) => identified(nested(db.session(token), session)),
}

/** Opens one session for each way to copy it. All of them know their floor before the primary stops. */
async function readCopies({ store, open }: Kind, hasPrimary: boolean): Promise<Record<string, string>> {
  const world = await afterTwoWrites(store)
  const rows = Object.entries(COPIES).map(([name, copy]) => ({ name, copy, session: open(world) }))
  await world.during(() => Promise.all(rows.map(({ session }) => session.startLookup())))
  await world.pass(1_000)
  if (!hasPrimary) await world.stopPrimary()

  const results: Record<string, string> = {}
  for (const { name, copy, session } of rows) results[name] = await world.read(copy(session, world))
  return results
}

function forAllCopies(result: string): Record<string, string> {
  return Object.fromEntries(Object.keys(COPIES).map(name => [name, result]))
}

describe.each(Object.entries(FLOORS))('%s', (_name, kind) => {
  test('makes every copy see the write', async () => {
    expect(await readCopies(kind, true)).toEqual(forAllCopies(FRESH))
  })

  test('fails no copy without a primary, unless a token has made a write of it', async () => {
    expect(await readCopies(kind, false)).toEqual({ ...forAllCopies(DEGRADED), [BY_TOKEN]: kind.staysFloor ? DEGRADED : FAILED })
  })
})

describe.each(Object.entries(UNCERTAINTIES))('%s', (_name, kind) => {
  test('makes every copy see the write', async () => {
    expect(await readCopies(kind, true)).toEqual(forAllCopies(FRESH))
  })

  test('fails every copy without a primary', async () => {
    expect(await readCopies(kind, false)).toEqual(forAllCopies(FAILED))
  })
})

test('the replica serves every copy of a session that has neither', async () => {
  expect(await readCopies({ open: withToken }, true)).toEqual(forAllCopies('old from b, read-your-writes'))
})

describe("without a primary, the token store's floor", () => {
  async function outage() {
    const world = await afterTwoWrites('marked')
    await world.stopPrimary()
    return world
  }

  test.each(['a fork', 'after it has merged its fork', 'merged into a session of the user'])(
    "stays out of the client's token: %s",
    async name => {
      const world = await outage()
      const session = withToken(world)
      await world.read(session)

      const token = COPIES[name]!(session, world).clientTokens.forClient()
      expect(await world.read(world.db.session(token, ANN))).toBe(DEGRADED)
    },
  )

  test('remains a floor when the session records a position', async () => {
    const world = await outage()
    const session = withToken(world)
    await world.read(session)

    session.causal.saw(session.history.writes)
    expect(await world.read(session)).toBe(DEGRADED)
  })

  test("is part of the session's history", async () => {
    const world = await outage()
    const session = withToken(world)
    await world.read(session)
    expect(session.fork().history.uncertain).toBe(true)
  })
})

test("a fork that is identified keeps its origin's write", async () => {
  const { db, token, during, read } = await afterTwoWrites()
  const anonymous = db.session(token)
  await during(() => anonymous.write([['k', 'own']]))

  const forks = [anonymous.fork(), anonymous.fork().fork()]
  for (const fork of forks) {
    await fork.identify('ann')
    expect(await read(fork)).toBe('own from a, read-your-writes')
  }
})
