/**
 * Signs the bytes of a token by HMAC-SHA-256 (RFC 2104): `hash(outer key, hash(inner key, message))`.
 *
 * Node's `createHmac` gives the same bytes, and a test compares the two. But it sets up OpenSSL anew for each message,
 * and takes nearly three times as long. Each response to a write needs a signature.
 */
import { hash } from 'node:crypto'
import { MAX_TOKEN_BYTES, SIGNATURE_BYTES } from './layout.ts'

const BLOCK_BYTES = 64
const DIGEST_BYTES = 32

export class Signer {
  /** The inner key, and behind it room for a token. */
  readonly #inner = Buffer.alloc(BLOCK_BYTES + MAX_TOKEN_BYTES)
  /** The outer key, and behind it room for the inner hash. */
  readonly #outer = Buffer.alloc(BLOCK_BYTES + DIGEST_BYTES)

  constructor(secret: Buffer) {
    const key = secret.length > BLOCK_BYTES ? hash('sha256', secret, 'buffer') : secret
    for (let i = 0; i < BLOCK_BYTES; i++) {
      this.#inner[i] = (key[i] ?? 0) ^ 0x36
      this.#outer[i] = (key[i] ?? 0) ^ 0x5c
    }
  }

  /** The text of a token. Its last {@link SIGNATURE_BYTES} bytes are replaced by the signature of all bytes before them. */
  signed(bytes: Uint8Array): string {
    const end = BLOCK_BYTES + bytes.length
    const signatureAt = end - SIGNATURE_BYTES
    this.#inner.set(bytes, BLOCK_BYTES)
    // Hashes come as text, one character for each byte. A new buffer would cost more than the hash.
    this.#outer.write(hash('sha256', this.#inner.subarray(0, signatureAt), 'binary'), BLOCK_BYTES, 'binary')
    this.#inner.write(hash('sha256', this.#outer, 'binary'), signatureAt, SIGNATURE_BYTES, 'binary')
    return this.#inner.toString('base64url', BLOCK_BYTES, end)
  }
}
