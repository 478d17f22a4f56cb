import { ConfigurationError } from '../../core/support/errors.ts'
import type { Attachment } from './attachment.ts'
import type { AttachOptions } from './contract/options.ts'
import type { Checked, Named } from './readers/instances.ts'

const claims = new WeakMap<object, Attachment | 'attaching'>()

/**
 * Runs `attach` unless another call has claimed the pool of one of the instances, even a call that is still running. A failure
 * ends the claims. An application may repeat its whole startup after it has closed the ORM. That call gets the same database.
 *
 * `attach` resolves to one attachment per instance, in their order.
 */
export async function attachOnce<Database>(
  instances: readonly (Checked & Named)[],
  options: AttachOptions,
  attach: () => Promise<readonly Attachment[]>,
): Promise<Database> {
  const earlier = claims.get(instances[0]!.key)
  if (typeof earlier === 'object' && earlier.mayAttachAgain && !earlier.isReader) {
    await earlier.attachAgain(options)
    return earlier.db as Database
  }

  const claimed = instances.find(({ key }) => claims.has(key))
  if (claimed !== undefined) {
    const instance = claimed === instances[0] ? 'this instance' : claimed.name
    throw new ConfigurationError(`attach() was already called for ${instance}. Call it once, and share its result`)
  }

  for (const { key } of instances) claims.set(key, 'attaching')
  try {
    const attachments = await attach()
    for (const [index, { key }] of instances.entries()) claim(key, attachments[index]!)
    return attachments[0]!.db as Database
  } catch (error) {
    for (const { key } of instances) claims.delete(key)
    throw error
  }
}

/** For a pool that has taken the place of the one that was attached. */
export function claim(pool: object, attachment: Attachment): void {
  claims.set(pool, attachment)
}
