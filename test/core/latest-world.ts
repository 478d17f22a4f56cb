/** A process with the guarantee `latest` beside another program that commits steadily, on virtual time. */
import { SimulatedCluster } from '../../proof/simulated/cluster.ts'
import { type SimulatedDatabaseConfig, simulatedDatabase } from '../../proof/simulated/simulated-database.ts'
import { simulatedWorld } from '../engines/simulated-world.ts'

interface Traffic {
  readonly lagMs: number
  /** The pause between two commits of the other program. Default 5. */
  readonly commitEveryMs?: number
}

export async function latestWorld({ lagMs, commitEveryMs = 5 }: Traffic, config: Partial<SimulatedDatabaseConfig> = {}) {
  const world = simulatedWorld(simulation => new SimulatedCluster(simulation))
  const { cluster, simulation, during, pass } = world
  const lines: string[] = []
  const logger = { info: (line: string) => lines.push(`info: ${line}`), warn: (line: string) => lines.push(`warn: ${line}`) }
  const open = (from: string, own: Partial<SimulatedDatabaseConfig>) => {
    for (const server of ['a', 'b']) cluster.setLink(from, server, { delayMs: 0.1, jitterMs: 0 })
    const nodes = [{ id: 'a' }, { id: 'b' }]
    return during(() =>
      simulatedDatabase(cluster, { from, nodes, clock: simulation.clock(from), secret: 'x'.repeat(16), ...own }),
    )
  }

  cluster.setLink('a', 'b', { delayMs: 0.1, jitterMs: 0 })
  cluster.delayReplay('b', lagMs)
  const db = await open('app', { guarantee: 'latest', logger, ...config })
  const writer = await open('writer', { name: 'writer' })

  const clock = simulation.clock('writer')
  const commit = () => {
    writer.write([['other', String(clock.now())]]).catch(() => {})
    clock.setTimer(commit, commitEveryMs)
  }
  commit()

  /** Serves so many pages of four reads, with a pause before each. */
  async function browse(pages: number, pauseMs = 47) {
    for (let page = 0; page < pages; page++) {
      await pass(pauseMs)
      const session = db.session()
      for (let read = 0; read < 4; read++) await during(() => session.read(['k']))
    }
  }

  return { ...world, db, lines, browse }
}
