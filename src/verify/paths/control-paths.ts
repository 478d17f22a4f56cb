import type { AskedGuarantee } from '../../testing/history/record.ts'
import type { KeyValueSql } from '../engines/tool-engine.ts'
import type { Client, Path, Written } from '../path.ts'
import type { RawNodes } from '../raw-nodes.ts'
import type { PathContext } from './path-context.ts'

/**
 * Creates the control group: test paths without Tidemark, one for each replica. The plain driver writes to the
 * primary and reads from that replica. Some of these reads must miss writes. Otherwise the replicas did not lag, and
 * the run proves nothing. One more path is the control of `latest`: it reads the writes of others, from any replica.
 */
export function controlPaths(context: PathContext): Path[] {
  const { target, routers, raw, scratch } = context
  const replicas = target.nodes.filter(({ name }) => !routers.isPrimary(name))
  const primary = () => primaryOf(context)
  const own = replicas.map(({ name }) => ({
    name: `control ${name}`,
    client: () => controlClient({ primary, replica: () => name }, raw, scratch),
  }))
  if (replicas.length === 0) return own
  let reads = 0
  const inTurn = { primary, replica: () => replicas[reads++ % replicas.length]!.name }
  const client = () => controlClient(inTurn, raw, scratch, 'latest')
  return [...own, { name: 'control latest', asked: 'latest', readsOthers: true, client }]
}

/** Writes with the plain driver on the present primary. */
export function plainWriter(context: PathContext): Client['write'] {
  return (key, value) => writeOn(primaryOf(context), context.raw, context.scratch, [key, value])
}

function primaryOf({ target, routers }: PathContext): string | undefined {
  return target.nodes.find(({ name }) => routers.isPrimary(name))?.name
}

async function writeOn(
  primary: string | undefined,
  raw: RawNodes,
  sql: KeyValueSql,
  values: readonly string[],
): Promise<Written> {
  if (primary === undefined) throw new Error('no primary is known')
  const [row] = await raw.query<{ prev: string | null }>(primary, sql.write, values)
  return { prev: row?.prev }
}

interface ControlNodes {
  /** `undefined`: no primary is known. */
  readonly primary: () => string | undefined
  readonly replica: () => string
}

export function controlClient(
  nodes: ControlNodes,
  raw: RawNodes,
  sql: KeyValueSql,
  guarantee: AskedGuarantee = 'read-your-writes',
): Client {
  /** This client's writes that none of its reads has shown yet, each with the time of its acknowledgement. */
  let unseen: { readonly value: string; readonly at: number }[] = []
  return {
    async write(key, value) {
      const written = await writeOn(nodes.primary(), raw, sql, [key, value])
      unseen.push({ value, at: performance.now() })
      return written
    },
    async read(key) {
      const node = nodes.replica()
      const [row] = await raw.query<{ value: string }>(node, sql.read, [key])
      const value = row?.value ?? null
      unseen = unseen.slice(unseen.findIndex(write => write.value === value) + 1)
      const stalenessMs = unseen[0] === undefined ? 0 : performance.now() - unseen[0].at
      // An application without Tidemark assumes that the replica is up to date.
      return { value, outcome: { node, rung: 'replica', guarantee, possiblyLost: false, stalenessMs } }
    },
  }
}
