/**
 * Compares what a statement means on two nodes. A replica has every write of the primary. But if its connections open
 * another database, or look up names elsewhere, a read there misses the write although the fence is open.
 */

/** Where the connections of a node look for the tables that a statement names. */
export interface NodeView {
  readonly database: string
  /** Says how the look-up of names differs from the primary's, in words for an operator. `undefined`: it does not. */
  differenceFrom(primary: this): string | undefined
}

/**
 * A node's views, by the kind of connection. The monitor's is known first. The application's counts more: it may have
 * another user, and the application may set up its connections. So only views of one kind are compared.
 */
export interface NodeViews {
  monitor?: NodeView
  application?: NodeView
}

/**
 * Why a node with these views must not be used. `undefined`: no difference is known.
 *
 * If the node `takesWrites`, only the database is compared. The other settings can change while servers run, and a failed
 * primary cannot be asked again. Its outdated view must not keep a successor out of use.
 */
export function differenceOf(views: NodeViews, ofPrimary: NodeViews, takesWrites: boolean): string | undefined {
  const kind = views.application && ofPrimary.application ? 'application' : 'monitor'
  const own = views[kind]
  const other = ofPrimary[kind]
  if (own === undefined || other === undefined) return undefined
  if (own.database !== other.database) {
    return `its connections open the database "${own.database}", and the primary's "${other.database}". Give both the same database`
  }
  return takesWrites ? undefined : own.differenceFrom(other)
}
