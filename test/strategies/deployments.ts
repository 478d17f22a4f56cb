/** The rows of the table, and the servers that they share. */
import { PRESET_NAMES, PRESETS } from '../../src/database/presets.ts'
import { CREATE_REGION_TABLE } from '../../src/engines/postgres/regions/region-table.ts'
import { isQuorum, quorum } from '../../src/modes/quorum/quorum.ts'
import { type Cluster, type startCluster, startRegions } from '../../src/testing/index.ts'
import { PATIENCE_MS } from '../support/patience.ts'
import type { Row } from './author.ts'
import { CREATE_PHOTOS, startProcess } from './site.ts'

export interface Deployment {
  /** The cluster that takes the writes, and has the faults. */
  readonly cluster: Cluster
  readonly rows: readonly Row[]
  /** Runs `write` so that afterwards no replica of the reading process has its rows. */
  withoutReplication(write: () => Promise<unknown>): Promise<void>
  caughtUp(): Promise<void>
  close(): Promise<void>
}

/** The rows whose reads need no token, with their guarantees. */
export const WITHOUT_TOKENS: Readonly<Record<string, string>> = { latest: 'latest', 'Commit wait': 'commit-wait' }
export const IN_ONE_CLUSTER = [...PRESET_NAMES, ...Object.keys(WITHOUT_TOKENS)]
export const IN_REGIONS = ['Regions']

function configOf(strategy: string): object {
  if (strategy in WITHOUT_TOKENS) return { guarantee: WITHOUT_TOKENS[strategy] }
  if (strategy !== 'quorum') return { preset: strategy }

  // On a busy machine, a healthy majority may miss the preset's timeout.
  const patient = quorum('majority', { timeoutMs: PATIENCE_MS })
  return { ladder: PRESETS.quorum.ladder.map(rung => (isQuorum(rung) ? patient : rung)), writePolicy: patient }
}

export async function oneCluster(start: typeof startCluster): Promise<Deployment> {
  const cluster = await start({ replicas: 2, settings: { max_connections: '300' } })
  await cluster.query('primary', CREATE_PHOTOS)
  await cluster.caughtUp()

  const nodes = cluster.nodes.map(name => ({ name, url: cluster.url(name) }))
  const serverOf = (node: string) => (node === cluster.primary ? 'Primary' : cluster.replicas.includes(node) ? 'Replica' : node)
  const rows: Row[] = []
  for (const strategy of IN_ONE_CLUSTER) {
    const open = () => startProcess(cluster.url('primary'), { nodes, ...configOf(strategy) })
    const startPreset = () => startProcess(cluster.url('primary'), { nodes, preset: strategy })
    const startUnchanged = strategy in WITHOUT_TOKENS ? undefined : startPreset
    rows.push({ strategy, writer: await open(), reader: await open(), startUnchanged, serverOf })
  }

  async function withoutReplication(write: () => Promise<unknown>): Promise<void> {
    await cluster.pause('replica-1')
    // A quorum needs the other replica to acknowledge the write.
    await write()
    await cluster.kill('replica-2')
  }
  return { cluster, rows, withoutReplication, caughtUp: () => cluster.caughtUp(), close: () => cluster.close() }
}

/** The author writes in Europe, and reads in America. */
export async function twoRegions(): Promise<Deployment> {
  const schema = `${CREATE_PHOTOS}; CREATE PUBLICATION photos FOR TABLE photos; ${CREATE_REGION_TABLE}`
  const regions = await startRegions({ regions: ['eu', 'us'], replicas: 2, schema, publications: ['photos', 'tidemark_regions'] })
  const cluster = regions.cluster('eu')

  const open = async (region: string) =>
    startProcess(regions.cluster(region).url('primary'), { region, regions: await regions.addresses(region) })
  const [writer, reader] = [await open('eu'), await open('us')]

  function serverOf(node: string): string {
    const here = regions.cluster('us')
    const name = here.nodes.find(each => node.includes(new URL(here.url(each)).host))
    return name === undefined ? 'Home region' : name === here.primary ? 'Primary' : 'Replica'
  }
  /** With the recommended settings, a dead standby stops the replication between regions. */
  async function withoutReplication(write: () => Promise<unknown>): Promise<void> {
    await cluster.kill('replica-2')
    await write()
  }
  async function caughtUp(): Promise<void> {
    await regions.caughtUp()
    for (const region of regions.names) await regions.cluster(region).caughtUp()
  }

  const rows = [{ strategy: 'Regions', writer, reader, serverOf }]
  return { cluster, rows, withoutReplication, caughtUp, close: () => regions.close() }
}
