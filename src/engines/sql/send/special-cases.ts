/** Runs a statement that may be more than a plain read or write. The usual statement never gets here. */
import type { Cluster } from '../../../core/cluster/cluster.ts'
import { sideOfNode } from '../options/side-of-node.ts'
import { mayLeaveState } from '../state/state-change.ts'
import type { SqlTypes } from '../statement/sql-types.ts'
import { moveToPrimary } from './move-to-primary.ts'
import type { PendingStatement } from './pending-statement.ts'
import { PrimaryNeeded } from './primary-needed.ts'
import { readInRegions } from './read-in-regions.ts'
import { isHealthCheck } from './read-pool/health-check.ts'
import { answerLagCheck } from './read-pool/lag-check.ts'
import { refusalOf } from './read-pool/refusals.ts'
import { lagCheckOptions } from './read-pool/replica-pool.ts'
import type { StatementRunner } from './statement-runner.ts'

/** Tries the special cases in their order. A statement to which none applies runs as usual. */
export function runSpecialCase<T extends SqlTypes>(
  statements: StatementRunner<T>,
  statement: PendingStatement<T>,
): Promise<T['result']> {
  const { scope, input, values, text, classified, options, held } = statement
  const refusal = refusalOf(classified, text, options)
  if (refusal !== undefined) return Promise.reject(refusal)

  if (held === undefined && statements.isLone(text, classified)) {
    // The trial may have shown that the text changes nothing, and then it is no longer lone.
    return statements.sendLone(text, options, () => statements.runNow(scope, input, values, text, options))
  }
  if (needsClient(statements, statement)) return statements.runOnClient(scope, input, values, options)

  // A lag check of the replica pool leaves its session and its client's connection.
  const forLagCheck = classified.statement.showsReplication && lagCheckOptions(classified.statement, options, scope)
  if (forLagCheck && hasReplica(statements.executor.cluster)) {
    return checkLag(statements, statement.with({ scope: 'eventual', options: forLagCheck, held: undefined }))
  }

  if (!statement.isRouted) return statements.runOnPrimary(statement)
  if (isHealthCheck(classified.statement, options, scope)) return statements.runOnPrimary(statement, undefined, 'primary-only')
  return readInRegions(statements, statement) ?? statements.runRead(statement)
}

/** Only a client can leave state for its caller, or continue it. */
function needsClient<T extends SqlTypes>(statements: StatementRunner<T>, statement: PendingStatement<T>): boolean {
  const { scope, text, classified, options, held } = statement
  const isOfClient = held !== undefined || options.waitSignal !== undefined
  if (isOfClient) return false

  const { left } = statements
  const mayLeave = mayLeaveState(statements, text, classified)
  if (!mayLeave && !left.isInUse) return false

  const caller = left.callers.current(scope, options.share)
  return caller !== undefined && (mayLeave || left.concerns(caller))
}

/** A replica that is down counts too. */
function hasReplica({ nodes }: Cluster): boolean {
  return nodes.some(node => sideOfNode({ node }) === 'replica')
}

function checkLag<T extends SqlTypes>(statements: StatementRunner<T>, statement: PendingStatement<T>): Promise<T['result']> {
  const { scope, input, values, options, signal } = statement
  const send = statements.readerOf(statement)

  return answerLagCheck(statements.executor.context, {
    signal,
    route: () => statements.run(scope, input, values, options),
    sendOn: (lease, node) =>
      send(lease, node, 'plain').then(
        ({ result }) => result,
        error => Promise.reject(statements.failed(error instanceof PrimaryNeeded ? (error.refusal?.cause ?? error) : error)),
      ),
  }).catch(error => (error instanceof PrimaryNeeded ? moveToPrimary(statements, statement, error) : Promise.reject(error)))
}
