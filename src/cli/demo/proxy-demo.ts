/** `tidemark demo --proxy`: a primary with lagging replicas behind a proxy, to try with `psql` or any other client. */
import { once } from 'node:events'
import { openProxy } from '../../proxy/open-proxy.ts'
import { startCluster } from '../../testing/index.ts'
import { count, duration } from '../format.ts'
import type { Terminal } from '../terminal.ts'
import { demoEngine } from './cluster/demo-engine.ts'
import type { StartOptions } from './demo.ts'

export interface ProxyDemoOptions extends StartOptions {
  readonly replicas: number
  readonly lagMs: number
}

const POST = "-c \"insert into photos (author, caption) values ('me', 'Hello')\""
const LOOK = '-c "select count(*) from photos where author = \'me\'"'

/** Runs until the signal aborts, and then removes everything. */
export async function runProxyDemo(options: ProxyDemoOptions, terminal: Terminal): Promise<void> {
  const { replicas, lagMs, host, port, signal, onWarning } = options
  const cluster = await startCluster({ replicas, signal })
  try {
    for (const sql of demoEngine('postgres').schema(['photos'])) await cluster.query('primary', sql)
    await cluster.caughtUp()
    for (const node of cluster.replicas) await cluster.lag(node, lagMs)
    const nodes = cluster.nodes.map(node => cluster.url(node))
    const proxy = await openProxy({ nodes, host, port, waitForCatalog: true, logger: { warn: onWarning } })
    try {
      terminal.print(
        `${count(replicas, 'replica')}, ${duration(lagMs)} behind the primary. Connect to the proxy:`,
        '',
        `  psql ${terminal.paint('bold', proxy.url)}`,
        '',
        'A read sees your write at once. A moment later a replica serves it, as SHOW tidemark.last shows:',
        '',
        `  psql ${proxy.url} ${POST} ${LOOK} -c "show tidemark.last"`,
        '',
        `To compare, a replica without the proxy: ${cluster.url(cluster.replicas[0]!)}`,
        'Press Ctrl-C to stop the demo and remove its files.',
      )
      if (!signal.aborted) await once(signal, 'abort')
    } finally {
      await proxy.close()
    }
  } finally {
    await cluster.close()
  }
}
