/** The part of a database behind `withOptions()`, without servers. */
import { OperatorLog } from '../../src/core/events/operator-log.ts'
import { VirtualClock } from '../../src/core/time/virtual-clock.ts'
import { OptionsCalls } from '../../src/engines/sql/options/options-calls.ts'
import type { RoutingOptions } from '../../src/engines/sql/options/routing-options.ts'
import { COMMITTED, primary, replica } from '../../src/index.ts'
import { Session } from '../../src/modes/sessions/session/session.ts'
import { TokenCodec } from '../../src/modes/sessions/token/codec.ts'
import { newCluster, SECRET } from '../core/fixtures.ts'

export function newOptionsCalls({ ladder = [replica(), primary()], writePolicy = COMMITTED, replacesPrimary = false } = {}) {
  const lines: string[] = []
  const log = new OperatorLog(undefined, { warn: line => void lines.push(line) })
  const context = { cluster: newCluster(), ladder, writePolicy, log }
  const calls = new OptionsCalls(() => context)

  const clock = new VirtualClock()
  const session = new Session({ codec: new TokenCodec({ secret: SECRET, clock }), clock }, undefined, {})

  return {
    log,
    lines,
    withOptions: <R>(options: RoutingOptions, work: () => R) => calls.run(options, work, session, { replacesPrimary }),
    currentCall: () => calls.find(session),
  }
}
