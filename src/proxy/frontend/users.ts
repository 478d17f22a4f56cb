/** Who may log in, and what the proxy can then show the servers. */
import { randomBytes } from 'node:crypto'
import { LRUCache } from 'lru-cache'
import { ConfigurationError } from '../../core/support/errors.ts'
import type { Credential } from '../login/open-server.ts'
import { hmac, keysOf, md5, type ScramKeys, sha256, spellingsOf } from '../login/scram.ts'
import { wireText } from '../wire/index.ts'
import type { AuthQuery } from './auth-query.ts'

/** PostgreSQL's default. JDBC refuses fewer. */
const ITERATIONS = 4_096
const MAX_CREDENTIALS = 100_000
const SCRAM_SECRET = /^SCRAM-SHA-256\$([1-9]\d{0,8}):([A-Za-z\d+/]+=*)\$([A-Za-z\d+/]{43}=):([A-Za-z\d+/]{43}=)$/

export interface Verifier {
  readonly storedKey: Buffer
  readonly serverKey: Buffer
  /** `clientKey` comes from the client's proof. */
  credential(clientKey: Buffer): Credential
}

export type Account =
  | {
      readonly method: 'scram'
      readonly salt: string
      readonly iterations: number
      readonly verifiers: readonly Verifier[]
      /** What opens the servers without a client's proof, if the proxy has the password. */
      readonly known?: Credential
    }
  | { readonly method: 'md5'; readonly md5: string }
  | { readonly method: 'trust' }

type Secrets = ReadonlyMap<string, string | undefined>

export class Users {
  /** Asked for every login, so that the time of a login does not tell who is listed. The list comes first. */
  query: AuthQuery | undefined
  readonly #seed = randomBytes(32)
  readonly #nobody = [{ storedKey: randomBytes(32), serverKey: randomBytes(32), credential: () => ({}) }]
  #listed = new Map<string, Account>()
  readonly #newest = new LRUCache<string, Credential>({ max: MAX_CREDENTIALS })

  /**
   * `secrets`: for each user a password, an MD5 hash or a SCRAM secret. An empty one opens nothing, and `undefined` trusts
   * the user. All hashing happens here, so the time of a login does not tell who exists. Resolves to the function that puts
   * this list in force. Rejects with {@link ConfigurationError}.
   */
  async prepare(secrets: Secrets): Promise<() => void> {
    const accounts = new Map<string, Account>()
    for (const [name, secret] of secrets) {
      const user = wireText(name)
      accounts.set(user, secret === '' ? this.#unknown(user) : await accountOf(name, secret, this.#saltOf(user)))
    }
    return () => {
      this.#listed = accounts
      for (const [user, account] of accounts) {
        if (account.method === 'scram' && account.known !== undefined) this.#newest.set(user, account.known)
      }
    }
  }

  /**
   * Finds the account of a name from the wire. An unknown name gets one that no password opens, and that looks like any
   * other. Rejects with a `Refusal` if the query fails.
   */
  async accountOf(user: string, address: string, signal: AbortSignal): Promise<Account> {
    const secret = await this.query?.secretOf(user, address, signal).catch(error => {
      if (!this.#listed.has(user)) throw error
      return undefined
    })
    const listed = this.#listed.get(user)
    if (listed !== undefined || secret === undefined) return listed ?? this.#unknown(user)
    return accountOf(Buffer.from(user, 'latin1').toString(), secret, this.#saltOf(user)).catch(() => this.#unknown(user))
  }

  /** To be called when the primary has accepted a credential. */
  accept(user: string, credential: Credential): void {
    this.#newest.set(user, credential)
  }

  /** A session outlives a change of its password, as on the server. It then opens replicas with the new one. */
  newestOf(user: string): Credential | undefined {
    return this.#newest.get(user)
  }

  #saltOf(user: string): string {
    return hmac(this.#seed, user).toString('base64', 0, 16)
  }

  #unknown(user: string): Account {
    return { method: 'scram', salt: this.#saltOf(user), iterations: ITERATIONS, verifiers: this.#nobody }
  }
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
  const all = await Promise.all(verifiers)
  return { method: 'scram', salt, iterations: ITERATIONS, verifiers: all, known: all[0]!.credential() }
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
    keys: (...requested) =>
      requested[0] === salt && requested[1] === iterations
        ? Promise.resolve({ salt, iterations, clientKey, serverKey })
        : undefined,
  })
  return { method: 'scram', salt, iterations, verifiers: [{ storedKey, serverKey, credential }] }
}
