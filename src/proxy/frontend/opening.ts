/** What comes before a login: the choice of encryption. */
import { X509Certificate } from 'node:crypto'
import { createSecureContext, type SecureContext, TLSSocket } from 'node:tls'
import { ConfigurationError } from '../../core/support/errors.ts'
import type { Conversation } from '../login/conversation.ts'
import { bindingOf } from '../login/scram.ts'
import { FRONT, type Opening, ProtocolError, readOpening } from '../wire/index.ts'

/** The first byte of a TLS handshake. No startup message begins with it: it would be too long. */
const TLS_HANDSHAKE = 0x16
const ALPN = 'postgresql'

export interface Certificate {
  readonly context: SecureContext
  readonly binding: Buffer | undefined
}

/** Both in PEM. Throws {@link ConfigurationError}. */
export function certificateOf({ cert, key }: { readonly cert: string | Buffer; readonly key: string | Buffer }): Certificate {
  try {
    if (!key?.length) throw new Error('the key is empty')
    return { context: createSecureContext({ cert, key }), binding: bindingOf(new X509Certificate(cert).raw) }
  } catch (cause) {
    const expected = 'expected a certificate and its key without a passphrase, both in PEM'
    throw new ConfigurationError(`TLS cannot be set up (${(cause as Error).message}); ${expected}`)
  }
}

/**
 * Answers requests for encryption, and resolves to the startup message or the cancel request behind them. `undefined`: the
 * client has sent Terminate instead, as `pg` does if it is ended while it connects. PostgreSQL answers nothing to that.
 */
export async function opening(talk: Conversation, certificate: Certificate | undefined) {
  const encrypt = ({ context }: Certificate) =>
    talk.upgrade(socket => new TLSSocket(socket, { isServer: true, secureContext: context, ALPNProtocols: [ALPN] }))
  const isDirect = (await talk.peek()) === TLS_HANDSHAKE
  if (isDirect && certificate === undefined) throw new ProtocolError('the proxy has no TLS certificate')

  const direct = isDirect ? encrypt(certificate!) : undefined
  const requested = new Set<Opening['kind']>()
  for (;;) {
    if ((await talk.peek()) === FRONT.terminate) return undefined
    const first = readOpening(await talk.nextUntyped())
    // Without ALPN, a client of another protocol could have been led here.
    if (direct !== undefined && direct.alpnProtocol !== ALPN) {
      throw new ProtocolError('received direct SSL connection request without ALPN protocol negotiation extension')
    }
    if (first.kind === 'startup' || first.kind === 'cancel') return first
    if (requested.has(first.kind) || talk.socket instanceof TLSSocket)
      throw new ProtocolError('encryption was negotiated already')
    requested.add(first.kind)
    const accepts = first.kind === 'ssl' && certificate !== undefined
    // Such bytes are not encrypted, and may be anybody's.
    if (accepts && talk.hasMore) throw new ProtocolError('received unencrypted data after SSL request')
    talk.send(Buffer.from(accepts ? 'S' : 'N'))
    if (accepts) encrypt(certificate)
  }
}
