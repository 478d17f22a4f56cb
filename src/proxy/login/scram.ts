/** The arithmetic of SCRAM-SHA-256 (RFC 5802, 7677) and of PostgreSQL's older MD5 method, for both sides of a login. */
import { createHash, createHmac, pbkdf2, randomBytes, timingSafeEqual } from 'node:crypto'
import { promisify } from 'node:util'

export const SCRAM = 'SCRAM-SHA-256'
export const SCRAM_PLUS = 'SCRAM-SHA-256-PLUS'
export const BINDING_HEADER = 'p=tls-server-end-point,,'

/** What logs in at a server that has the same salt and number of iterations. */
export interface ScramKeys {
  /** In base64. */
  readonly salt: string
  readonly iterations: number
  readonly clientKey: Buffer
  readonly serverKey: Buffer
}

/** Text is one byte in each character, as on the wire. */
export const hmac = (key: Buffer, text: string): Buffer => createHmac('sha256', key).update(text, 'latin1').digest()
export const sha256 = (bytes: Buffer): Buffer => createHash('sha256').update(bytes).digest()
export const md5 = (text: string): string => createHash('md5').update(text, 'latin1').digest('hex')
export const xor = (one: Buffer, other: Buffer): Buffer => Buffer.from(one.map((byte, index) => byte ^ (other[index] ?? 0)))
export const nonce = (): string => randomBytes(18).toString('base64')
export const isSame = (one: Buffer, other: Buffer): boolean => one.length === other.length && timingSafeEqual(one, other)

/** The attribute `c`: the client's header, and with channel binding the hash of the server's certificate. */
export function channelAttribute(header: string, binding: Buffer | undefined): string {
  return Buffer.concat([Buffer.from(header, 'latin1'), ...(header === BINDING_HEADER ? [binding!] : [])]).toString('base64')
}

/** Hashes in Node's thread pool, so other clients do not wait. */
export async function keysOf(password: string, salt: string, iterations: number): Promise<ScramKeys> {
  const salted = await promisify(pbkdf2)(password, Buffer.from(salt, 'base64'), iterations, 32, 'sha256')
  return { salt, iterations, clientKey: hmac(salted, 'Client Key'), serverKey: hmac(salted, 'Server Key') }
}

/**
 * What a client may hash for this password: its form after SASLprep (RFC 4013), or the password as it is. PostgreSQL takes
 * the second if the first has a forbidden character, which takes the tables of Unicode 3.2 to tell. The proxy needs none:
 * it accepts both, and shows the server the one that the client has proved. So the server judges as without a proxy.
 */
export function spellingsOf(password: string): string[] {
  const prepared = password
    .replace(/[\u00a0\u1680\u2000-\u200b\u202f\u205f\u3000]/g, ' ')
    .replace(/\u00ad|\u034f|\u1806|[\u180b-\u180d]|\u200c|\u200d|\u2060|[\ufe00-\ufe0f]|\ufeff/g, '')
    .normalize('NFKC')
  return prepared === password || prepared === '' ? [password] : [prepared, password]
}

/** The identifiers of signature algorithms (RSA, ECDSA, and the hash within RSA-PSS), by their hash. SHA-256 replaces MD5 and SHA-1. */
const HASHES = Object.entries({
  sha224: /2a864886f70d01010e|2a8648ce3d040301|608648016503040204/,
  sha384: /2a864886f70d01010c|2a8648ce3d040303|608648016503040202/,
  sha512: /2a864886f70d01010d|2a8648ce3d040304|608648016503040203/,
  sha256: /2a864886f70d0101|2a8648ce3d04/,
})

/**
 * The data of channel binding (RFC 5929): the certificate, hashed as its signature is. `undefined`: the signature has no
 * such hash, as with Ed25519.
 */
export function bindingOf(certificate: Buffer): Buffer | undefined {
  // In DER, a certificate is a sequence: what is signed, the algorithm, and the signature.
  const contents = (at: number) => {
    const first = certificate[at + 1]!
    const start = at + 2 + (first < 128 ? 0 : first - 128)
    return { start, end: start + (first < 128 ? first : certificate.readUIntBE(at + 2, first - 128)) }
  }
  const { start, end } = contents(contents(contents(0).start).end)
  const algorithm = certificate.toString('hex', start, end)
  const hash = HASHES.find(([, identifiers]) => identifiers.test(algorithm))?.[0]
  return hash === undefined ? undefined : createHash(hash).update(certificate).digest()
}
