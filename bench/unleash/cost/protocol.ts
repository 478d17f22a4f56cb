/** The messages between the benchmark and app.ts. A variant is addressed by its index. */
import type { Variant } from '../setup.ts'

export interface AppConfig {
  readonly primary: string
  readonly replica: string
  readonly variants: readonly Variant[]
}

/** The application answers each command with the read counts of the variant in use. */
export type Command =
  | { readonly name: 'use'; readonly variant: number }
  /** Stops Unleash's jobs, and answers when all other variants rest. */
  | { readonly name: 'only poll'; readonly variant: number }
  | { readonly name: 'count' | 'flush' }
