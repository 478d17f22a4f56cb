/** A scenario is a list of steps. Any part of the list is a scenario too, so a failing one can be shrunk. */
import type { Statement } from './statements.ts'

/**
 * How a driver sends a statement.
 * - `simple`: as text, with its values written in.
 * - `unnamed`: Parse, Bind, Describe and Execute.
 * - `named`: the same, with Parse only the first time, as `pg` does.
 * - `binary`: as `named`, and numbers go as 8 bytes.
 * - `described`: first Parse and Describe alone. Values and results are then binary, by the types told, as with asyncpg.
 * - `limited`: as `unnamed`, for one row. The rest is fetched later if a transaction is open.
 */
export type Form = 'simple' | 'unnamed' | 'named' | 'binary' | 'described' | 'limited'

/** Statements that share one Sync, or one simple query. */
export interface Request {
  readonly form: Form
  readonly statements: readonly Statement[]
}

/** One round trip in the life of a statement that runs once, as with PDO and lib/pq. `describe` parses, too. */
export interface Trip {
  readonly kind: 'trip'
  readonly does: 'parse' | 'describe' | 'bind' | 'close' | 'deallocate'
  readonly name: string
  readonly statement: Statement
}

export type ClientStep = { readonly client: number } & (
  | { readonly kind: 'send'; readonly pipeline: readonly Request[] }
  /** The server refuses the `nth` statement that the proxy adds to the request or to the login. */
  | { readonly kind: 'send-failing'; readonly request: Request; readonly nth: number }
  | { readonly kind: 'connect'; readonly options: string; readonly nth?: number }
  /** Prepares the statements for later, as a pool's hook for new connections does. */
  | { readonly kind: 'prepare'; readonly request: Request }
  | Trip
  | { readonly kind: 'cancel-idle' }
  | { readonly kind: 'cancel-running'; readonly form: Form }
)

export type OperatorStep =
  | { readonly kind: 'migrate' | 'migrate-code' | 'administer'; readonly sql: string }
  | { readonly kind: 'reload'; readonly on: 'primary' | 'replica' | 'both'; readonly name: string; readonly value: string }
  | { readonly kind: 'restart'; readonly node: 'primary' | 'replica-1' }
  | { readonly kind: 'replay'; readonly state: 'paused' | 'late' | 'prompt' }

export type Step = ClientStep | OperatorStep

export interface Scenario {
  readonly options: { readonly waitForCatalog: boolean; readonly guarantee: 'latest' | 'commit-wait' }
  readonly steps: readonly Step[]
}

function describeRequest({ form, statements }: Request): string {
  return `[${form}] ${statements.map(({ text, values }) => (values ? `${text} ${JSON.stringify(values)}` : text)).join('; ')}`
}

export function describeStep(step: Step): string {
  const failing = 'nth' in step ? `, and the proxy's own statement number ${step.nth} fails` : ''
  switch (step.kind) {
    case 'send':
      return `client ${step.client}: ${step.pipeline.map(describeRequest).join(' | ')}`
    case 'send-failing':
      return `client ${step.client}: ${describeRequest(step.request)}${failing}`
    case 'prepare':
      return `client ${step.client} only prepares: ${describeRequest(step.request)}`
    case 'trip':
      return `client ${step.client}: ${step.does} "${step.name}" (${step.statement.text})`
    case 'connect':
      return `client ${step.client} connects${step.options && ` with ${step.options}`}${failing}`
    case 'cancel-idle':
      return `client ${step.client} sends a cancel request while idle`
    case 'cancel-running':
      return `client ${step.client} cancels a running read [${step.form}]`
    case 'reload':
      return `operator: alter system set ${step.name} = '${step.value}' on ${step.on}, and reload`
    case 'restart':
      return `operator: restart ${step.node}`
    case 'replay':
      return `operator: the replica's replay is ${step.state}`
    default:
      return `operator: ${step.sql.replace(/\s+/g, ' ')}`
  }
}
