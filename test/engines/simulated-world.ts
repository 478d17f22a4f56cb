/** For tests of simulated servers: a world, and clients that ask its servers directly. */
import type { SimulatedCluster } from '../../proof/simulated/cluster.ts'
import type { Connection } from '../../proof/simulated/connection.ts'
import type { Row } from '../../proof/simulated/protocol.ts'
import type { SimulatedDatabase } from '../../proof/simulated/simulated-database.ts'
import type { SimulatedSession } from '../../proof/simulated/simulated-session.ts'
import { Simulation } from '../../proof/simulated/simulation.ts'

const LONG_MS = 60_000

/** Lets virtual time pass. */
export function passTime(simulation: Simulation) {
  /** Lets time pass for as long as `work` takes, and not longer. */
  async function during<T>(work: () => Promise<T>): Promise<T> {
    let outcome: { readonly value: T } | { readonly error: unknown } | undefined
    work().then(
      value => {
        outcome = { value }
      },
      error => {
        outcome = { error }
      },
    )
    await simulation.run({ isDone: () => outcome !== undefined, until: simulation.now() + LONG_MS })
    if (outcome === undefined) throw new Error(`not within ${LONG_MS} virtual ms`)
    if ('error' in outcome) throw outcome.error
    return outcome.value
  }
  return { during, pass: (ms: number) => simulation.run({ until: simulation.now() + ms }) }
}

export function simulatedWorld(create: (simulation: Simulation) => SimulatedCluster, seed = 1) {
  const simulation = new Simulation(seed)
  const cluster = create(simulation)
  const { during, pass } = passTime(simulation)

  async function opened(address: string, from = 'client'): Promise<Connection> {
    const connection = cluster.connect(from, address)
    await connection.opened
    return connection
  }

  return {
    simulation,
    cluster,
    during,
    pass,
    open: (address: string, from?: string) => during(() => opened(address, from)),
    read: (connection: Connection, key = 'k') => during(() => readFrom(connection, key)),
    /** The value that a new client sees. */
    show: (address: string, key = 'k') => during(async () => readFrom(await opened(address, 'somebody'), key)),
    write: (connection: Connection, value: string, options: { readonly key?: string; readonly asyncCommit?: boolean } = {}) =>
      during(() => writeTo(connection, value, options)),
  }
}

async function readFrom(connection: Connection, key: string): Promise<string | undefined> {
  const { rows } = await connection.request({ kind: 'read', keys: [key] })
  return rows[0]?.value ?? undefined
}

export async function writeTo(
  connection: Connection,
  value: string,
  { key = 'k', asyncCommit = false }: { readonly key?: string; readonly asyncCommit?: boolean } = {},
): Promise<Row> {
  const { rows } = await connection.request({ kind: 'write', values: [[key, value]], asyncCommit })
  return rows[0]!
}

/**
 * Takes a read through both halves of the core, with `run` in place of the server's work. With a `statement`, the read is
 * timed, as in the proxy. Resolves to the node that has served.
 */
export async function readInHalves(
  db: SimulatedDatabase,
  session: SimulatedSession,
  run: (node: string) => Promise<unknown>,
  statement?: string,
): Promise<string> {
  const reading = await db.core.executor.startRead(session, { statement: statement ? () => statement : undefined })
  let pass = reading.choose()
  while (pass instanceof Promise) {
    await pass
    pass = reading.choose()
  }
  if (pass.kind === 'cached') throw new Error('expected a ladder without a cache')

  const onEnd = reading.time()
  await run(pass.node.id)
  onEnd?.()
  pass.lease.release()
  reading.accept({ result: undefined })
  return pass.node.id
}
