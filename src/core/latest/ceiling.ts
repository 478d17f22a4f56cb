import type { FencePosition } from '../routing/fence.ts'

/**
 * A position of the primary that includes all that any server had shown up to some moment. It is empty until a position
 * query that was sent after that moment has its answer. Any later answer will do as well.
 */
export interface Ceiling {
  position?: (FencePosition & { readonly incarnation: string | undefined }) | undefined
}
