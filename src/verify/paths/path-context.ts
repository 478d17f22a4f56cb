import type { RawNodes } from '../raw-nodes.ts'
import type { Routers } from '../routers.ts'
import type { Scratch } from '../scratch.ts'
import type { Target } from '../targets/target.ts'

/** Everything that a path needs. */
export interface PathContext {
  readonly target: Target
  readonly routers: Routers
  readonly scratch: Scratch
  readonly raw: RawNodes
}
