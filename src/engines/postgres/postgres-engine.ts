/** The functions by which `src/core`, the part of Tidemark for any kind of database, uses PostgreSQL. */

import type { Engine } from '../../core/engine/engine.ts'
import { LogUnavailable } from '../../core/engine/log-part.ts'
import type { Clock } from '../../core/time/clock.ts'
import { connectLimitOf } from '../sql/config/config.ts'
import type { PostgresNodeSpec, TidemarkConfig } from './config.ts'
import { authorityOf } from './connections/authority.ts'
import { ENTRY_BOARD } from './connections/entry-board.ts'
import { isTurnedAway } from './connections/identify/pooler.ts'
import { TableLog } from './connections/internal/table-log.ts'
import { readTimelineHistory } from './connections/internal/timeline-history.ts'
import { PostgresNode } from './connections/postgres-node.ts'
import type { Driver } from './driver/driver.ts'
import { isFull, isLoginRefused, isRetryable, rerouteReasonOf } from './driver/driver-errors.ts'
import { timelineIdOf } from './server/decisions.ts'

/**
 * Returns the functions by which `src/core` connects to PostgreSQL servers, and reads their errors and timeline
 * histories. `onNode` gets each node before it opens a connection.
 * `onSchemaChange` is called when the log shows that the tables of statements must be learnt again (`table-log.ts`).
 */
export function postgresEngine(
  driver: Driver,
  clock: Clock,
  config: TidemarkConfig,
  onNode?: (node: PostgresNode) => void,
  onSchemaChange: () => void = () => {},
): Engine<PostgresNodeSpec, PostgresNode> {
  const limit = connectLimitOf(config)
  const log = new TableLog(clock, onSchemaChange)
  return {
    authority: authorityOf(config, driver, clock),
    connect(spec, cluster) {
      const node = new PostgresNode(spec, cluster, driver, clock, limit)
      onNode?.(node)
      return node
    },
    rerouteReasonOf,
    isRetryable,
    isTurnedAway,
    isLoginRefused,
    isFull,
    async readLog(node, request, timeoutMs) {
      const answer = await node.forLatest(timeoutMs, lease => log.read(lease, request))
      if (answer instanceof LogUnavailable) throw answer
      return answer
    },
    entries: ENTRY_BOARD,
    async history({ spec, node }, timelineId, timeoutMs) {
      const record = await readTimelineHistory(
        driver,
        spec.monitorConfig ?? spec.clientConfig,
        Math.floor(timelineId),
        timeoutMs,
        clock,
      )
      return record?.ancestors.map(({ timeline, ...at }) => ({ epoch: timelineIdOf(node.incarnation ?? '', timeline), ...at }))
    },
  }
}
