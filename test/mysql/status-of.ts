/** Runs `tidemark status` on a test cluster, in this process. */
import { Observer } from '../../src/cli/status/observer.ts'
import type { Cluster } from '../../src/testing/index.ts'

/** Servers have their names in the test cluster. Notes are left out, as is the test servers' relaxed flushing. */
export async function statusOf(cluster: Cluster, nodes = cluster.nodes) {
  const nameOf = (address: string | undefined) => nodes.find(node => new URL(cluster.url(node)).host === address)
  const observer = new Observer(
    nodes.map(node => `${cluster.url(node)}?allowPublicKeyRetrieval=true`),
    new AbortController().signal,
  )
  const report = await observer.report().finally(() => observer.close())

  const lines = report.nodes.map(line => ({ ...line, node: nameOf(line.node) }))
  return {
    lines,
    primary: lines.find(({ role, usable }) => role === 'primary' && usable)?.node,
    findings: report.findings
      .filter(({ severity, found }) => severity !== 'note' && !/^(sync_binlog|innodb_flush)/.test(found))
      .map(({ node, found, advice }) => `${nameOf(node) ?? 'cluster'} ${found}: ${advice}`),
  }
}
