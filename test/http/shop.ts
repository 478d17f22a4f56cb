/** A shop on simulated servers, with one visitor. The primary is `a`, and its replica `b` lacks the order. */
import { SimulatedCluster } from '../../proof/simulated/cluster.ts'
import { type SimulatedDatabaseConfig, simulatedDatabase } from '../../proof/simulated/simulated-database.ts'
import type { SimulatedSession } from '../../proof/simulated/simulated-session.ts'
import { simulatedWorld } from '../engines/simulated-world.ts'
import { SECRET } from './fixtures.ts'
import { Visitor, type VisitorOptions } from './visitor.ts'

export const CLIENTS: [string, VisitorOptions][] = [
  ['a browser', {}],
  ['a client without cookies', { byHeader: true }],
]

export type Work = (session: SimulatedSession) => Promise<unknown>

export const findOrder: Work = session => session.read(['order'])

export async function newShop(config: Partial<SimulatedDatabaseConfig> = {}, client: VisitorOptions = {}) {
  const { cluster, simulation, during, pass } = simulatedWorld(simulation => new SimulatedCluster(simulation))
  cluster.balance('readers', ['b'])
  const visitor = new Visitor(client)
  const db = await startProcess('web')

  function startProcess(from: string, wallOffsetMs = 0) {
    const own = { from, clock: simulation.clock(from, { wallOffsetMs }), secret: SECRET, logger: { warn() {} } }
    return during(() => simulatedDatabase(cluster, { ...own, nodes: [{ id: 'a' }, { id: 'b' }], ...config }))
  }

  async function placeOrder(value: string) {
    await pass(1_000)
    cluster.pauseReplay('b')
    await during(() => db.write([['order', value]]))
  }

  function open(method: string, options = {}, on = db) {
    const { session, respond } = visitor.open(on, method, options)
    return { session, respond, run: (work: Work) => during(() => work(session)) }
  }

  async function submit(work = findOrder, { method = 'POST', status = 303, ...options } = {}) {
    const { run, respond } = open(method, options)
    await run(work)
    respond(status)
  }

  async function page({ on = db, headers = {} } = {}) {
    const { session, run, respond } = open('GET', {}, on)
    const [row] = await run(findOrder)
    respond(200, headers)
    return { order: row?.value, ...session.lastOutcome }
  }

  await placeOrder('placed')
  return { cluster, db, visitor, startProcess, pass, placeOrder, open, submit, page }
}
