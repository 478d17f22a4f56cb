/** Thrown by an engine when a replica cannot run a read, so that the primary runs it (`move-to-primary.ts`). */
export class PrimaryNeeded {
  /** `needs-primary`: the statement is not a read after all. `behind`: it is a read, but the replica may lack a migration. */
  readonly reason: 'needs-primary' | 'behind'
  /** The replica that refused the read, and its error. */
  readonly refusal: { readonly node: string; readonly cause: unknown } | undefined

  constructor(reason: PrimaryNeeded['reason'], refusal?: PrimaryNeeded['refusal']) {
    this.reason = reason
    this.refusal = refusal
  }
}
