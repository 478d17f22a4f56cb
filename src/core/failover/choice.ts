/** The results of `choosePrimary`. */

import type { Node } from '../node/node.ts'
import type { Claim } from './claim.ts'

/** Each rule is a function of the same name in `choose-primary.ts`. `operator` shares that of `authority`. */
export type Rule = 'operator' | 'authority' | 'start' | 'decision' | 'followed' | 'restart' | 'failover' | 'incumbent'

/** Why no server may take writes. `why-refused.ts` puts it into words. */
export type NoPrimaryReason =
  /** The appointed server takes no writes yet. */
  | { readonly kind: 'not-ready'; readonly node: Node }
  /** The evidence speaks for a server that does not answer. */
  | { readonly kind: 'unreachable'; readonly node: Node }
  /** The primary has restarted beside a promotion, and not every standby has answered since. */
  | { readonly kind: 'polling'; readonly node: Node }
  /** `witness` knows of a newer primary than `writers`. `newer`: that server, if it answers. */
  | { readonly kind: 'outdated'; readonly writers: readonly Claim[]; readonly witness: Node; readonly newer?: Claim | undefined }
  /** `promoted` is the only writer that answers, but `standby` still streams from a server that does not. */
  | { readonly kind: 'still-followed'; readonly promoted: Claim; readonly standby: Node; readonly silent: Node }
  /**
   * No evidence favours one of `writers`. `followed`: which of them the standbys follow (`unreported`: no replica names its
   * source; `cascade`: they may have followed the promoted one since before its promotion).
   */
  | {
      readonly kind: 'split-brain'
      readonly writers: readonly Claim[]
      readonly followed: 'none' | 'each' | 'either' | 'unreported' | 'cascade'
    }

interface Findings {
  readonly rule: Rule
  /** Servers that were promoted while the primary in use went on. They never take over, and the log names them. */
  readonly strays?: readonly Claim[]
  /** Servers that were not chosen although their timeline is later. They never take over either. */
  readonly passedOver?: readonly Claim[]
}

interface Chosen extends Findings {
  readonly claim: Claim
  /** The newest decision for this server before this choice. 0: none. */
  readonly decided: number
  /** The server that another rule would have chosen. The new decision must be greater than its decision. */
  readonly overruled?: Claim
}

export type Choice =
  /** The server is the primary. */
  | (Chosen & { readonly action: 'use' })
  /** The server is the primary once it has stored `timelineId` as its timeline's number (`claims.ts`). Until then, none is. */
  | (Chosen & { readonly action: 'renumber'; readonly timelineId: number })
  /** Nothing changes: the primary does not answer, or there is none, and no server may take over. */
  | (Findings & { readonly action: 'keep' })
  /** No server is the primary. */
  | (Findings & { readonly action: 'refuse'; readonly refusal: NoPrimaryReason })
