/**
 * Warns of a server that will refuse logins after its restart.
 *
 * Without TLS, caching_sha2_password needs the server's public key unless the server has the login in its cache, and mysql2
 * fetches that key only if it is allowed to. A primary usually has the login cached, while a new replica does not. So a team
 * adds the option to the replica alone, and all works until the primary restarts.
 */
import type { PoolOptions } from 'mysql2'
import type { Executor } from '../../../database/executor.ts'
import { isMariadb } from '../server/internal-queries.ts'
import type { Lease } from './application/lease.ts'
import type { MysqlNode } from './mysql-node.ts'

const isInsecure = ({ ssl, socketPath }: PoolOptions) => !ssl && !socketPath
const getsKey = ({ serverPublicKey, allowPublicKeyRetrieval }: PoolOptions) =>
  Boolean(serverPublicKey) || String(allowPublicKeyRetrieval) === 'true'

/** Compares the servers' options whenever one has accepted its first login, which includes those of `addNode`. */
export function watchForMissingKey(executor: Executor<Lease, MysqlNode>): void {
  const { cluster, log } = executor
  const seen = new WeakSet<MysqlNode>()

  cluster.onChange(node => {
    const target: MysqlNode | undefined = executor.targetOf(node)
    if (target?.server === undefined || seen.has(target)) return
    seen.add(target)

    const insecure = cluster.nodes.flatMap(each => executor.targetOf(each) ?? []).filter(({ options }) => isInsecure(options))
    const withKey = insecure.find(({ options }) => getsKey(options))
    if (withKey === undefined) return

    for (const { spec } of insecure.filter(lacksKey)) {
      log.once(
        { kind: 'missing-public-key', subject: spec.id },
        `${spec.id} has neither TLS nor an option for the server's public key, although ${withKey.spec.id} has such an option. With caching_sha2_password, its logins work only until that server restarts. Use TLS, give it a serverPublicKey, or on a trusted network set pool: { allowPublicKeyRetrieval: true } for all servers`,
      )
    }
  })
}

/** MariaDB's default login needs no key, and the application's own plugin may bring one. */
function lacksKey({ server, options }: MysqlNode): boolean {
  return server !== undefined && !isMariadb(server) && !getsKey(options) && !options.authPlugins?.caching_sha2_password
}
