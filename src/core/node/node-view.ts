/**
 * Compares what a statement means on two nodes. A replica has every write of the primary. But if its connections open
 * another database, look up names elsewhere or have another user, a read there returns other rows although the fence is open.
 *
 * **Each pool is compared with its own connections to the primary.** The read pool may have another user and other settings
 * than the writer on purpose. A replica that has those serves the read pool, and no other pool.
 */

/** What decides the answers on the connections of a node. */
export interface NodeView {
  readonly database: string
  /** Whose privileges and policies apply. `undefined`: it does not matter, because the proxy's clients log in themselves. */
  readonly user?: string | undefined
  /** Says how the look-up of names or a setting differs from the primary's, in words for an operator. `undefined`: none does. */
  differenceFrom(primary: this): string | undefined
}

/**
 * A node's views, by the kind of connection. The monitor's is known first. The application's counts more: it may have
 * another user, and the application may set up its connections.
 */
export interface NodeViews {
  monitor?: NodeView
  application?: NodeView
  /** Of the read pool's own connections to a primary. */
  reader?: NodeView
  /** What no connection can change, such as the libraries that sort text. */
  server?: NodeView
  /** Signs that the rows differ, which are often harmless. The read pool had such a replica before, and keeps it. */
  rows?: NodeView
}

export type ConnectionKind = 'monitor' | 'application' | 'reader'

export interface ComparedViews {
  readonly own: NodeViews
  readonly primary: NodeViews
  /** Whether the application uses the read pool. */
  readonly hasReadPool: boolean
}

/**
 * Why a node with these views must not be used at all. `undefined`: no difference is known. Another user alone is no such
 * reason, because the application may yet use the read pool.
 *
 * If the node `takesWrites`, only the database is compared. The other settings can change while servers run, and a failed
 * primary cannot be asked again. Its outdated view must not keep a successor out of use.
 */
export function differenceOf(views: ComparedViews, takesWrites: boolean): string | undefined {
  const [own, other] = ofSameKind(views)
  if (own === undefined || other === undefined) return undefined

  const fitsReadPool = views.hasReadPool && !takesWrites && settingsDifference(...forReadPool(views)) === undefined
  const ofConnections = takesWrites ? databaseDifference(own, other) : settingsDifference(own, other)
  if (ofConnections !== undefined && !fitsReadPool) return ofConnections
  return takesWrites ? undefined : settingsDifference(views.own.server, views.primary.server)
}

/** Why a usable replica must not serve the read pool, or the other pools. `undefined`: no difference is known. */
export function differenceForPool(views: ComparedViews, isReadPool: boolean): string | undefined {
  const [own, other] = isReadPool ? forReadPool(views) : forOtherPools(views)

  // The monitors' users count only until a connection of the pool can show its own, which a hook may have changed.
  const comparesUsers = own !== views.own.monitor || (!isReadPool && views.primary.application === undefined)
  const ofConnections = settingsDifference(own, other) ?? (comparesUsers ? userDifference(own, other) : undefined)
  return ofConnections ?? (isReadPool ? undefined : settingsDifference(views.own.rows, views.primary.rows))
}

type Pair = readonly [own: NodeView | undefined, primary: NodeView | undefined]

function ofSameKind({ own, primary }: ComparedViews): Pair {
  return own.application && primary.application ? [own.application, primary.application] : [own.monitor, primary.monitor]
}

/** The read pool's connections to the primary have a replica's options, so the servers' defaults decide until one is open. */
function forReadPool({ own, primary }: ComparedViews): Pair {
  return own.application && primary.reader ? [own.application, primary.reader] : [own.monitor, primary.monitor]
}

/** A replica's connections have the read pool's setup. If that is all that differs, the first read on the primary shows it. */
function forOtherPools(views: ComparedViews): Pair {
  const { own, primary, hasReadPool } = views
  return hasReadPool && own.application ? [own.application, primary.application ?? primary.monitor] : ofSameKind(views)
}

function settingsDifference(own: NodeView | undefined, other: NodeView | undefined): string | undefined {
  return own && other && (databaseDifference(own, other) ?? own.differenceFrom(other))
}

function databaseDifference(own: NodeView, other: NodeView): string | undefined {
  if (own.database === other.database) return undefined
  return `its connections open the database "${own.database}", and the primary's "${other.database}". Give both the same database`
}

function userDifference(own: NodeView | undefined, other: NodeView | undefined): string | undefined {
  if (own?.user === undefined || other?.user === undefined || own.user === other.user) return undefined
  return `its connections have the user "${own.user}", and the primary's "${other.user}". Give both the same user and role`
}
