/** Who may log in, and what the proxy can then show the servers. */
import { randomBytes } from 'node:crypto'
import { ConfigurationError } from '../../core/support/errors.js'
import type { Credential } from '../login/open-server.js'
import { hmac, keysOf, md5, type ScramKeys, sha256, spellingsOf } from '../login/scram.js'
import { wireText } from '../wire/index.js'

/** PostgreSQL's default. JDBC refuses fewer. */
const ITERATIONS = 4_096
const SCRAM_SECRET = /^SCRAM-SHA-256\$([1-9]\d{0,8}):([A-Za-z\d+/]+=*)\$([A-Za-z\d+/]{43}=):([A-Za-z\d+/]{43}=)$/

export interface Verifier {
  readonly storedKey: Buffer
  readonly serverKey: Buffer
  /** `clientKey` comes from the client's proof. */
  credential(clientKey: Buffer): Credential
}

export type Account =
  | { readonly method: 'scram'; readonly salt: string; readonly iterations: number; readonly verifiers: readonly Verifier[] }
  | { readonly method: 'md5'; readonly md5: string }
  | { readonly method: 'trust' }

/** Finds the account of a name from the wire. An unknown name gets one that no password opens, and that looks like any other. */
export type Accounts = (user: string) => Account

/**
 * `secrets`: for each user a password, an MD5 hash or a SCRAM secret. An empty one opens nothing, and `undefined` trusts
 * the user. All hashing happens here, so the time of a login does not tell who exists. Rejects with {@link ConfigurationError}.
 */
export async function accountsOf(secrets: ReadonlyMap<string, string | undefined>): Promise<Accounts> {
  const seed = randomBytes(32)
  const saltOf = (user: string) => hmac(seed, user).toString('base64', 0, 16)
  const accounts = new Map<string, Account>()
  for (const [name, secret] of secrets) {
    if (secret !== '') accounts.set(wireText(name), await accountOf(name, secret, saltOf(wireText(name))))
  }
  const nobody = [{ storedKey: randomBytes(32), serverKey: randomBytes(32), credential: () => ({}) }]
  return user => accounts.get(user) ?? { method: 'scram', salt: saltOf(user), iterations: ITERATIONS, verifiers: nobody }
}

async function accountOf(name: string, secret: string | undefined, salt: string): Promise<Account> {
  if (secret === undefined) return { method: 'trust' }
  if (/^md5[\da-f]{32}$/.test(secret)) return { method: 'md5', md5: secret.slice(3) }
  if (secret.startsWith('SCRAM-SHA-256$')) return storedAccount(name, secret)
  const verifiers = spellingsOf(secret).map(async spelling => {
    const { clientKey, serverKey } = await keysOf(spelling, salt, ITERATIONS)
    const credential = { password: wireText(secret), md5: md5(wireText(secret + name)), keys: rememberedKeys(spelling) }
    return { storedKey: sha256(clientKey), serverKey, credential: () => credential }
  })
  return { method: 'scram', salt, iterations: ITERATIONS, verifiers: await Promise.all(verifiers) }
}

/** All servers of a cluster have one salt for a user, so the password is hashed once. */
function rememberedKeys(password: string): (salt: string, iterations: number) => Promise<ScramKeys> {
  let last: { readonly id: string; readonly keys: Promise<ScramKeys> } | undefined
  return (salt, iterations) => {
    const id = `${iterations}:${salt}`
    if (last?.id !== id) last = { id, keys: keysOf(password, salt, iterations) }
    return last.keys
  }
}

/** The secret alone opens no server. With the client's proof it gives the ClientKey, which opens those that store the same secret. */
function storedAccount(name: string, secret: string): Account {
  const [, count, salt, stored, server] = SCRAM_SECRET.exec(secret) ?? []
  if (salt === undefined) {
    throw new ConfigurationError(`the SCRAM secret of user "${name}" is damaged; copy all of rolpassword from pg_authid`)
  }
  const [iterations, storedKey, serverKey] = [Number(count), Buffer.from(stored!, 'base64'), Buffer.from(server!, 'base64')]
  const credential = (clientKey: Buffer): Credential => ({
    keys: (...asked) =>
      asked[0] === salt && asked[1] === iterations ? Promise.resolve({ salt, iterations, clientKey, serverKey }) : undefined,
  })
  return { method: 'scram', salt, iterations, verifiers: [{ storedKey, serverKey, credential }] }
}
