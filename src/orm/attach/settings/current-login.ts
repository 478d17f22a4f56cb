import { loginProviders } from '../../../engines/sql/connections/login-providers.ts'
import type { DriverOptions } from '../contract/orm-engine.ts'
import { cannotCarryOver } from '../contract/refusal.ts'

/** Tidemark tracks each server by its address, so these can change only when the ORM reconnects. */
const DESTINATION = ['host', 'port', 'socketPath', 'database']
/** The credentials of `pg` and `mysql2`, other than the password. */
const CREDENTIALS = ['user', 'password2', 'password3', 'passwordSha1', 'authPlugins', 'authSwitchHandler']
const SECRETS = ['password', 'password1', ...CREDENTIALS.filter(name => name !== 'user')]

/** The address of a replica that inherits the primary's login. */
export interface OtherServer {
  readonly host: unknown
  readonly port: unknown
}

/**
 * For an ORM that computes its options for each connection, which is how it renews IAM tokens. Returns the options with a
 * provider that computes the credentials again for each login. `source` names the ORM's setting in errors, and
 * `isSet` says whether the application uses that setting.
 */
export async function withCurrentLogin(
  source: string,
  isSet: boolean,
  compute: (server?: OtherServer) => Promise<DriverOptions>,
): Promise<DriverOptions> {
  const first = await compute()

  // There is nothing to renew, and a password function would keep a copy of `db.pool.options` from reading `.pgpass`.
  const hasSecret = SECRETS.some(name => first[name])
  if (!isSet && !hasSecret) return first

  const computeAgain = async () => {
    const current = await compute()
    const changed = DESTINATION.find(name => current[name] !== first[name])
    if (changed === undefined) return current
    throw cannotCarryOver(`${source}, which has changed "${changed}"`, 'Only the credentials may differ between connections.')
  }
  await computeAgain()

  const login = async (server: OtherServer & DriverOptions) => {
    const { host, port } = server
    const isSameServer = host === (first.host ?? host) && Number(port) === Number(first.port ?? port)
    const current = await (isSameServer ? computeAgain() : compute({ host, port }))

    // A replica's own user, or one from the options of `attach()`, is not the ORM's to change.
    const isInherited = (name: string) => !first[name] || server[name] === first[name]
    const changed = CREDENTIALS.filter(name => current[name] !== first[name] && isInherited(name))
    return { ...Object.fromEntries(changed.map(name => [name, current[name]])), password: current.password || current.password1 }
  }

  // The application may copy `db.pool.options` for a client of its own, which calls this function.
  const password = async (server: OtherServer & DriverOptions) => {
    const { password } = await login(server)
    return typeof password === 'function' ? password(server) : password
  }
  loginProviders.set(password, login)
  return { ...first, password }
}
