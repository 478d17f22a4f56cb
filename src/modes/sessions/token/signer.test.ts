import { createHmac } from 'node:crypto'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { MAX_TOKEN_BYTES, SIGNATURE_BYTES } from './layout.ts'
import { Signer } from './signer.ts'

test.each([16, 63, 64, 65, 200])("signs as Node's HMAC does, message after message, with a secret of %i bytes", async length => {
  const secrets = fc.uint8Array({ minLength: length, maxLength: length })
  const tokens = fc.array(fc.uint8Array({ minLength: SIGNATURE_BYTES, maxLength: MAX_TOKEN_BYTES, size: 'max' }))
  await fc.assert(
    fc.property(secrets, tokens, (secret, all) => {
      const signer = new Signer(Buffer.from(secret))
      for (const bytes of all) {
        const body = bytes.subarray(0, -SIGNATURE_BYTES)
        const signature = createHmac('sha256', secret).update(body).digest().subarray(0, SIGNATURE_BYTES)
        expect(signer.signed(bytes)).toBe(Buffer.concat([body, signature]).toString('base64url'))
      }
    }),
  )
})
