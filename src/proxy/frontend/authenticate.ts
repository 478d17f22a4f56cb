/**
 * The proxy checks a client's password itself. Relaying SCRAM would open one server only, and channel binding would fail,
 * since the client sees the proxy's certificate.
 */
import { randomBytes } from 'node:crypto'
import type { Conversation } from '../login/conversation.ts'
import type { Credential } from '../login/open-server.ts'
import * as scram from '../login/scram.ts'
import { AUTH, authentication, Fields, FRONT, ProtocolError, Refusal } from '../wire/index.ts'
import type { Account } from './users.ts'

const FIRST = /^(n,,|y,,|p=tls-server-end-point,,)(n=[^,]*,r=([\x21-\x2b\x2d-\x7e]+)(?:,.*)?)$/s
const FINAL = /^(c=([^,]*),r=([^,]*)(?:,.*)?),p=([A-Za-z\d+/]{43}=)$/s

/**
 * `binding`: the hash of the proxy's certificate, if the client has come by TLS. Resolves to `undefined` for a wrong password.
 * Rejects with a {@link Refusal}.
 */
export async function authenticate(talk: Conversation, account: Account, binding?: Buffer): Promise<Credential | undefined> {
  if (account.method === 'trust') return {}
  return account.method === 'md5' ? byMd5(talk, account.md5) : byScram(talk, account, binding)
}

async function exchange(talk: Conversation, kind: number, data: string): Promise<Fields> {
  talk.send(authentication(kind, data))
  const message = await talk.next()
  if (message[0] !== FRONT.password) throw new ProtocolError(`expected password response, got message type ${message[0]}`)
  return new Fields(message)
}

async function byMd5(talk: Conversation, md5: string): Promise<Credential | undefined> {
  const salt = randomBytes(4).toString('latin1')
  const answer = (await exchange(talk, AUTH.md5, salt)).string()
  return scram.isSame(Buffer.from(answer), Buffer.from(`md5${scram.md5(md5 + salt)}`)) ? { md5 } : undefined
}

async function byScram(talk: Conversation, account: Account & { method: 'scram' }, binding: Buffer | undefined) {
  const offered = binding === undefined ? [scram.SCRAM] : [scram.SCRAM_PLUS, scram.SCRAM]
  const initial = await exchange(talk, AUTH.sasl, `${offered.join('\0')}\0\0`)
  const mechanism = initial.string()
  if (!offered.includes(mechanism)) throw new ProtocolError('client selected an invalid SASL authentication mechanism')
  const [, header, first, nonce] = FIRST.exec(initial.text(initial.int32())) ?? []
  if (header === undefined || (header === scram.BINDING_HEADER) !== (mechanism === scram.SCRAM_PLUS)) throw malformed()
  // The client would bind, and believes that we cannot: somebody in between has removed our offer.
  if (header === 'y,,' && binding !== undefined) throw refused('SCRAM channel binding negotiation error')

  const joined = nonce + scram.nonce()
  const challenge = `r=${joined},s=${account.salt},i=${account.iterations}`
  const [, final, channel, echoed, proof] = FINAL.exec((await exchange(talk, AUTH.saslContinue, challenge)).text()) ?? []
  if (proof === undefined || echoed !== joined) throw malformed()
  if (channel !== scram.channelAttribute(header, binding)) throw refused('SCRAM channel binding check failed')

  const signed = `${first},${challenge},${final}`
  for (const { storedKey, serverKey, credential } of account.verifiers) {
    const clientKey = scram.xor(Buffer.from(proof, 'base64'), scram.hmac(storedKey, signed))
    if (!scram.isSame(scram.sha256(clientKey), storedKey)) continue
    talk.send(authentication(AUTH.saslFinal, `v=${scram.hmac(serverKey, signed).toString('base64')}`))
    return credential(clientKey)
  }
  return undefined
}

const malformed = () => new ProtocolError('malformed SCRAM message')
const refused = (message: string) => new Refusal({ code: '28000', message })
