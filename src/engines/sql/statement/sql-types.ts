/** The types in which SQL engines differ. The classes of this folder take them as one parameter. */
import type { EngineNode, Lease, NodeSpec } from '../../../core/engine/engine.ts'
import type { SqlClassified } from './classified.ts'

export interface SqlTypes {
  /** A statement as the driver takes it. Every driver takes a text. */
  readonly input: unknown
  /** The parameters of a statement. */
  readonly values: unknown
  readonly result: unknown
  readonly classified: SqlClassified
  readonly lease: Lease & { readonly connection: object }
  readonly spec: NodeSpec & { readonly database?: string | undefined }
  readonly node: EngineNode
}

export type Input<T extends SqlTypes> = T['input'] | string
export type Values<T extends SqlTypes> = T['values'] | undefined
export type NodeOf<T extends SqlTypes> = T['node'] & EngineNode<T['lease']> & { readonly spec: T['spec'] }
