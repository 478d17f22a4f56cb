/** One message for a server, and what the proxy knows of it. */
import type { Shape } from '../../sql/shape.ts'
import { FRONT } from '../../wire/index.ts'

/** A statement that a client has prepared. */
export interface Prepared {
  /** Its Parse message, for servers that lack it. Once it was described, the message names the parameters' types. */
  bytes: Buffer
  readonly shape: Shape
  /** The names and types of the columns, as the first server has described them. */
  columns?: string
  isDescribed?: boolean
  /** `SessionState.dialect` at its Parse. */
  dialect?: number
}

/** Takes the whole answer to a step of the proxy's own. */
export interface InternalQuery {
  readonly rows: (string | null)[][]
  error: Error | undefined
  settle(): void
}

/** For steps that nobody waits for. */
export const ownQuery = (): InternalQuery => ({ rows: [], error: undefined, settle() {} })

export class WireStep {
  readonly type: number
  readonly bytes: Buffer
  /** The prepared statement that it makes, uses or closes. */
  name: string | undefined
  portal: string | undefined
  /** The statement that it makes or uses, if the proxy knows that. */
  prepared: Prepared | undefined
  /** Of a simple query, or of `prepared`. */
  shape: Shape | undefined
  /** For Execute: whether it may leave rows in its portal. */
  isPartial = false
  /** Whether the proxy has added it. Of its answer the client sees only an error, and with a `internalQuery` not even that. */
  isHidden = false
  internalQuery: InternalQuery | undefined
  /** For the Describe of a copy: whether the next step must wait for its answer (`outbox.ts`). */
  isGuard = false
  /** Set if it runs more than a plain read: whether the commit that follows is to wait for the replicas. */
  write: 'waits' | 'skips-wait' | undefined
  /** Whether the metrics count it as a write. A SELECT that only might write is counted as a read. */
  countsAsWrite = false
  /** For the first step of a request that was one chunk: the request, and that chunk. It can be sent without a copy. */
  arrived: { readonly steps: readonly WireStep[]; readonly bytes: Buffer } | undefined

  constructor(bytes: Buffer, name?: string, portal?: string) {
    this.type = bytes[0]!
    this.bytes = bytes
    // A simple query ends the unnamed statement.
    this.name = this.type === FRONT.query ? '' : name
    this.portal = portal
  }

  static hidden(bytes: Buffer, name?: string, prepared?: Prepared): WireStep {
    const step = new WireStep(bytes, name)
    step.prepared = prepared
    step.isHidden = true
    return step
  }

  /** Whether the server answers it with ReadyForQuery. */
  get isFinal(): boolean {
    return this.type === FRONT.sync || this.type === FRONT.query || this.type === FRONT.functionCall
  }

  get isCopy(): boolean {
    return this.type === FRONT.copyData || this.type === FRONT.copyDone || this.type === FRONT.copyFail
  }

  /** Whether it makes or ends the statement `name`. */
  get isChange(): boolean {
    return this.name !== undefined && this.type !== FRONT.bind && this.type !== FRONT.describe
  }

  /** Enters its effect in a list of prepared statements. `isDone`: the server has run it without an error. */
  applyTo(statements: Map<string, Prepared>, isDone: boolean): void {
    if (isDone && this.type === FRONT.parse) statements.set(this.name!, this.prepared!)
    else if (isDone || this.name === '') statements.delete(this.name!)
  }
}
