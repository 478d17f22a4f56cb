import type { DriverOptions } from './orm-engine.js'
import { cannotCarryOver } from './refusal.js'

/** Tidemark tracks each server by its address, and compares the servers for one user. */
const FIXED = ['host', 'port', 'socketPath', 'user', 'database']

/** The address of a replica that inherits the primary's login. */
export interface OtherServer {
  readonly host: unknown
  readonly port: unknown
}

/**
 * For an ORM that computes its connection options, as for IAM tokens. Returns the options with a `password` function that
 * computes them again for each login. `source` names the ORM's setting in errors.
 */
export async function withFreshPassword(
  source: string,
  compute: (server?: OtherServer) => Promise<DriverOptions>,
): Promise<DriverOptions> {
  const first = await compute()

  const computeAgain = async () => {
    const fresh = await compute()
    const changed = FIXED.find(name => fresh[name] !== first[name])
    if (changed === undefined) return fresh
    throw cannotCarryOver(`${source}, which has changed "${changed}"`, 'Only the password may differ between connections.')
  }
  await computeAgain()

  const password = async (server: OtherServer) => {
    const { host, port } = server
    const isSameServer = host === (first.host ?? host) && Number(port) === Number(first.port ?? port)
    const fresh = await (isSameServer ? computeAgain() : compute({ host, port }))
    return typeof fresh.password === 'function' ? fresh.password(server) : (fresh.password ?? undefined)
  }
  return { ...first, password }
}
