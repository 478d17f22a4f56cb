/** A connection's first messages. They have no type: a number tells what they are. */
import { Fields } from './decode.ts'
import { int32, message } from './encode.ts'
import { ProtocolError, Refusal } from './refusal.ts'
import { BACK } from './types.ts'

const CANCEL = 80877102
const SSL = 80877103
const GSS = 80877104
const VERSION_3 = 3 << 16
const NEWEST_MINOR = 2

export interface Startup {
  readonly kind: 'startup'
  /** 3.2 allows a long secret for cancel requests. That is all that it changes. */
  readonly secretBytes: number
  readonly parameters: Map<string, string>
  /** NegotiateProtocolVersion, if the client has asked for a later version, or for extensions of the protocol. */
  readonly negotiation: Buffer | undefined
}

/** A cancel request's `key` is the body of BackendKeyData: the process id and the secret. */
export type Opening = Startup | { readonly kind: 'ssl' | 'gss' } | { readonly kind: 'cancel'; readonly key: Buffer }

const untyped = (...parts: readonly (string | Buffer)[]) => message(0, ...parts).subarray(1)

export const SSL_REQUEST = untyped(int32(SSL))
export const cancelRequest = (key: Buffer) => untyped(int32(CANCEL), key)

export function startupMessage(parameters: Iterable<readonly [string, string]>, version = VERSION_3): Buffer {
  return untyped(int32(version), ...[...parameters].map(([name, value]) => `${name}\0${value}\0`), '\0')
}

/** Throws a {@link Refusal} with PostgreSQL's words. */
export function readOpening(bytes: Buffer): Opening {
  const fields = new Fields(bytes, 4)
  const code = fields.int32()
  if (code === CANCEL) return { kind: 'cancel', key: bytes.subarray(8) }
  if (code === SSL) return { kind: 'ssl' }
  if (code === GSS) return { kind: 'gss' }

  const [major, minor] = [code >>> 16, code & 0xffff]
  if (major !== 3) {
    const message = `unsupported frontend protocol ${major}.${minor}: server supports 3.0 to 3.${NEWEST_MINOR}`
    throw new Refusal({ code: '0A000', message })
  }

  const parameters = new Map<string, string>()
  const extensions: string[] = []
  for (let name = fields.string(); name !== ''; name = fields.string()) {
    const value = fields.string()
    if (name.startsWith('_pq_.')) extensions.push(`${name}\0`)
    else parameters.set(name, value)
  }
  if (fields.left > 0) throw new ProtocolError('invalid startup packet layout: expected terminator as last byte')

  const agreed = int32(VERSION_3 + Math.min(minor, NEWEST_MINOR))
  const negotiation =
    minor > NEWEST_MINOR || extensions.length > 0
      ? message(BACK.negotiateVersion, agreed, int32(extensions.length), ...extensions)
      : undefined
  return { kind: 'startup', secretBytes: minor >= 2 ? 32 : 4, parameters, negotiation }
}
