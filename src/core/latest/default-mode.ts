/** The mode of statements without a session. A read sees every acknowledged commit, unless it needs none (`eventual`). */

import type { EngineNode, Lease } from '../engine/engine.ts'
import type { RequestGate } from '../execution/request-gate.ts'
import { NO_FENCE } from '../routing/fence.ts'
import type { Ladder } from '../routing/ladder.ts'
import type { Mode } from '../seam/mode.ts'
import { needsWithoutSession } from '../seam/read-needs.ts'
import type { LatestFences } from './latest-fences.ts'

export interface DefaultModeParts {
  readonly context: { readonly configuredLadder: Ladder }
  readonly gate: RequestGate
  readonly latest: Pick<LatestFences<Lease, EngineNode>, 'of'>
}

/** `guarantee`: what a read gets that names none. */
export function defaultMode({ context, gate, latest }: DefaultModeParts, guarantee: 'latest' | 'eventual'): Mode {
  return {
    isReady: () => gate.isReady(),
    whenReady: (_purpose, signal, work) => gate.whenReady(signal, work),
    needs: read => needsWithoutSession(guarantee, read),
    ladder: ({ options }) => options.ladder ?? context.configuredLadder,
    fence: (read, ladder) => (read.needs.guarantee === 'eventual' ? NO_FENCE : latest.of(read, ladder)),
  }
}
