/** Two simulated processes that share a token store. The replicas are `b` and `c`. */

import { SimulatedCluster } from '../../proof/simulated/cluster.ts'
import { type SimulatedDatabaseConfig, simulatedDatabase } from '../../proof/simulated/simulated-database.ts'
import type { SimulatedSession } from '../../proof/simulated/simulated-session.ts'
import { memoryTokenStore, type TokenStore } from '../../src/modes/sessions/store/token-store.ts'
import { simulatedWorld } from '../engines/simulated-world.ts'

export const DOC = { objects: ['doc'] }

function testStore() {
  let kept = memoryTokenStore()
  const calls: string[] = []
  const faults = { rejectsWrites: false }
  const store: TokenStore = {
    get(user) {
      calls.push(`get ${user}`)
      return kept.get(user)
    },
    raise(user, position, settled) {
      calls.push(`raise ${user}`)
      return faults.rejectsWrites ? Promise.reject(new Error('down')) : kept.raise(user, position, settled)
    },
  }
  function forget(): void {
    kept = memoryTokenStore()
  }
  return { store, calls, faults, forget }
}

/** The store knows the objects `doc` and `other`, and the users `ann` and `bob`. Both replicas are paused, and lack a write. */
export async function sharedWorld(config: Partial<SimulatedDatabaseConfig> = {}) {
  const { cluster, simulation, during, pass } = simulatedWorld(simulation => new SimulatedCluster(simulation))
  const { store, calls, faults, forget } = testStore()
  const log: string[] = []
  const common = { secret: 'a secret for simulated tokens', logger: { warn: (line: string) => void log.push(line) }, store }
  const open = (from: string, own: Partial<SimulatedDatabaseConfig> = {}) =>
    during(() => simulatedDatabase(cluster, { from, clock: simulation.clock(from), ...common, ...config, ...own }))
  const [writer, reader] = [await open('writer'), await open('reader')]

  async function read(session: SimulatedSession, ...objects: string[]) {
    for (const object of objects) await during(() => session.includeWritesTo(object))
    const [row] = await during(() => session.read(['k']))
    const { rung, guarantee, possiblyLost } = session.lastOutcome!
    return { value: row?.value ?? undefined, isOnPrimary: rung === 'primary', guarantee, possiblyLost }
  }
  const readObject = (object = 'doc') => read(reader.session(), object)
  const readAs = (user: string) => read(reader.session(undefined, { user }))

  /** Lets the replicas catch up and the store learn its keys, and then pauses the replicas again. */
  async function settle(): Promise<void> {
    const replicas = cluster.ids.filter(id => reader.status().some(({ node, role }) => node === id && role === 'replica'))
    for (const id of replicas) cluster.resumeReplay(id)
    for (let round = 0; round < 3; round++) {
      for (const object of ['doc', 'other']) await readObject(object)
      for (const user of ['ann', 'bob']) await readAs(user)
      await pass(2_500)
    }
    for (const id of replicas) cluster.pauseReplay(id)
    await during(() => writer.write([['unrelated', 'x']]))
    calls.length = 0
  }
  await settle()

  const write = (value = 'new') => during(() => writer.write([['k', value]]))
  return {
    cluster,
    simulation,
    during,
    pass,
    open,
    writer,
    reader,
    read,
    readObject,
    readAs,
    write,
    settle,
    calls,
    faults,
    forget,
    log,
  }
}
