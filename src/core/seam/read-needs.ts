/** What a read asks for, and what its mode makes of that (`Mode.needs`). */

import type { Precaution } from '../events/primary-reason.ts'
import type { Guarantee, TokenlessGuarantee } from '../position/guarantee.ts'

/** What the application has said about one read. */
export interface ReadFacts {
  readonly guarantee?: TokenlessGuarantee | 'read-your-writes' | 'eventual' | undefined
  readonly ladder?: unknown
  readonly on?: 'primary' | 'replica' | undefined
}

export interface ReadNeeds {
  /** What the read must see. */
  readonly guarantee: Guarantee | 'eventual'
  /** Why that is more than the session's tokens. */
  readonly reason?: Precaution | undefined
  /** `only`: the read goes the way of a write. `last-rung`: the primary serves even if the ladder omits it. */
  readonly primary: 'only' | 'last-rung' | 'by-ladder'
  /** `latest` is a precaution in place of commit wait, so the ladder must neither degrade nor refuse the read. */
  readonly replacesCommitWait?: boolean
  /** Any replica may serve while there is no primary. */
  readonly fallsBack?: boolean
  /** Another region may serve, if the session's write has not arrived here. */
  readonly mayLeaveRegion?: boolean
  /** The application has asked for no guarantee, so `eventual` is no downgrade. */
  readonly isOptOut?: boolean
}

/** The needs of a read without a session. It gets the guarantee of its mode, unless it names another. */
export function needsWithoutSession(guarantee: TokenlessGuarantee | 'eventual', read?: ReadFacts): ReadNeeds {
  const requested = read?.guarantee === 'read-your-writes' ? undefined : read?.guarantee
  return { guarantee: requested ?? guarantee, primary: 'by-ladder' }
}
