/** Chooses the secret that signs a database's tokens. */
import { randomBytes } from 'node:crypto'
import { type Guarantee, isTokenless } from '../../../core/position/guarantee.ts'
import { secretOrRandom } from './codec.ts'

interface SecretOptions {
  readonly secret?: string | readonly string[] | undefined
  readonly guarantee?: Guarantee
}

/**
 * `latest` and commit wait need no token, and so no secret. But one session may still choose another guarantee. Its
 * tokens would be refused by every other process, and its reads would be stale in silence. `missSecret` tells of that.
 */
export function secretOf({ secret, guarantee }: SecretOptions, warn: (message: string) => void) {
  if (!isTokenless(guarantee) || (secret !== undefined && secret !== '')) {
    return { secret: secretOrRandom(secret, warn), missSecret: undefined }
  }
  let isLogged = false
  const missSecret = () => {
    if (!isLogged) secretOrRandom(undefined, warn)
    isLogged = true
  }
  return { secret: randomBytes(32).toString('base64url'), missSecret }
}
