/** Lets a test reach the members that the public interfaces leave out. */

import type { TidemarkImpl } from '../../src/engines/postgres/database.ts'
import type { Tidemark } from '../../src/engines/postgres/index.ts'
import type { Session as PublicSession } from '../../src/modes/sessions/session/public-session.ts'
import type { Session } from '../../src/modes/sessions/session/session.ts'
import type { AdapterDatabase } from '../../src/orm/attach/contract/orm-engine.ts'

export function inside(db: Tidemark): TidemarkImpl
export function inside<S extends PublicSession>(session: S): S & Session
export function inside(value: object): object {
  return value
}

export function partsOf(db: Tidemark): ReturnType<TidemarkImpl['partsForAdapter']>
export function partsOf(db: AsyncDisposable): ReturnType<AdapterDatabase['partsForAdapter']>
export function partsOf(db: object): object {
  return (db as AdapterDatabase).partsForAdapter()
}
