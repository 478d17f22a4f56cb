/** Checks the options that keep the application's own routing: `keepRouting` and `readers`. */
import { isObject } from '../../../core/support/describe-value.ts'
import { ConfigurationError } from '../../../core/support/errors.ts'
import { FLAG } from '../../../core/support/kinds.ts'
import { checkOptions } from '../../../core/support/options.ts'
import type { AttachOptions } from '../contract/options.ts'
import type { AttachedNode } from '../contract/orm-engine.ts'

const CONTRADICTION = "attach(): readers keeps the application's routing, so keepRouting cannot be false. Remove one of the two"
const OTHER_ROUTING =
  'attach(): keepRouting must stay as it was in the first call. To change it, create a new instance of the ORM'
const OTHER_READERS =
  'attach(): readers must list the same instances as in the first call. To change them, create new instances of the ORM'

export function keepsRouting({ keepRouting, readers }: AttachOptions): boolean {
  return keepRouting === true || readers !== undefined
}

/** Throws {@link ConfigurationError}. The engine checks all other options. */
export function checkRouting(options: AttachOptions): void {
  if (!isObject(options as unknown) || !isObject((options.pool ?? {}) as unknown)) {
    throw new ConfigurationError('attach() takes an object of options, such as { replicas, secret, pool: { … } }')
  }

  const { keepRouting, readers } = options
  checkOptions('attach()', { keepRouting }, { keepRouting: FLAG })
  if (keepRouting === false && readers !== undefined) throw new ConfigurationError(CONTRADICTION)
}

/** For a second call of `attach()`. Throws {@link ConfigurationError}. */
export function checkSameRouting(options: AttachOptions, earlier: AttachOptions): void {
  checkRouting(options)

  const [own = [], other = []] = [options.readers, earlier.readers]
  if (own.length !== other.length || own.some((reader, index) => reader !== other[index])) {
    throw new ConfigurationError(OTHER_READERS)
  }
  if (keepsRouting(options) !== keepsRouting(earlier)) throw new ConfigurationError(OTHER_ROUTING)
}

/** For an ORM that keeps its routing, but has no read pool. Throws {@link ConfigurationError} if it has replicas all the same. */
export function refuseUnusedReplicas(nodes: readonly AttachedNode[], { readers }: AttachOptions): void {
  const addresses = new Set(nodes.map(({ spec }) => spec.address))
  if (addresses.size === 1) return

  const option = readers === undefined ? 'keepRouting' : 'readers'
  throw new ConfigurationError(
    `attach(): with ${option}, this ORM sends every read to the primary, so it would never use the replicas among ${[...addresses].join(', ')}. Give them to the ORM instead, as its option replication or as instances in readers, or remove ${option} to let Tidemark route the reads`,
  )
}
