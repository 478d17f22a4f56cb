/**
 * What one database remembers of the statements by which libraries set up their clients (`carried-settings.ts`).
 *
 * Only a server can tell whether a value is valid, and how `set_config` spells it. So the primary runs each set-up once,
 * and undoes it. Later clients get a copy of that answer.
 */
import type pg from 'pg'
import type { Cluster } from '../../../core/cluster/cluster.ts'
import type { OperatorLog } from '../../../core/events/operator-log.ts'
import { RecentMap } from '../../../core/support/recent-map.ts'
import type { ClientStatement } from '../../sql/pool/held-connection.ts'
import type { Lease } from '../connections/application/lease.ts'
import { copyResult } from '../driver/copy-result.ts'
import { type Driver, OWN_TYPES, statementText } from '../driver/driver.ts'
import type { Reply } from '../driver/steps.ts'
import type { PostgresTypes } from '../postgres-types.ts'
import { sendStatement } from './send.ts'
import type { CarriedSettings } from './settings/carried-settings.ts'
import { valuesOf } from './settings/local-settings.ts'
import { adviceForPath, isSamePath, startingPath } from './settings/starting-path.ts'

type Sent = ClientStatement<PostgresTypes>

/** The setting that has pinned a client. `path`: its `search_path`, if only that could not travel. */
export interface Pin {
  readonly name: string | undefined
  readonly path?: string | undefined
}

/** Enough for a time zone for each user. */
const MAX_ANSWERS = 1_000
const MAX_LOGGED = 20

export class ClientSetUps {
  readonly #answers = new RecentMap<string, pg.QueryResult>(MAX_ANSWERS)
  readonly #log: OperatorLog
  readonly #cluster: () => Cluster

  constructor(log: OperatorLog, cluster: () => Cluster) {
    this.#log = log
    this.#cluster = cluster
  }

  /** Whether the settings leave the `search_path` as connections start with it. `undefined`: a first connection will tell. */
  keepsPath({ searchPath }: CarriedSettings): boolean | undefined {
    if (searchPath === undefined) return true
    const starting = startingPath(this.#cluster())
    return starting === undefined ? undefined : isSamePath(searchPath, starting)
  }

  /** The primary's answer to a client that had the settings `earlier`. `undefined`: it has not accepted this set-up yet. */
  answerTo(sent: Sent, earlier: CarriedSettings | undefined, driver: Driver): pg.QueryResult | undefined {
    const answer = this.#answers.get(keyOf(sent, earlier))
    return answer && copyResult(answer, sent.input, driver)
  }

  /** Runs a set-up, undoes it, and keeps the answer. Resolves to the error, if any. */
  async tryOn(lease: Lease, sent: Sent, earlier: CarriedSettings | undefined): Promise<Error | undefined> {
    const key = keyOf(sent, earlier)
    const input = { text: statementText(sent.input)!, types: OWN_TYPES, rowMode: 'array' }
    const { statement } = sent.classified
    const { result, error } = await new Promise<Reply>(resolve => {
      const settings = earlier && [earlier.forStatement]
      sendStatement(lease, { input, values: valuesOf(sent), statement, fetches: 'nothing', isGuarded: true, settings }, resolve)
    })
    if (error === undefined) this.#answers.set(key, result!)
    return error
  }

  /** Logs, once for each setting, that it has kept a read on the primary. */
  logPin({ name, path }: Pin): void {
    if (name === undefined) return

    this.#log.once({ kind: 'pinning-setting', subject: name, max: MAX_LOGGED }, () => {
      const starting = startingPath(this.#cluster())
      const advice =
        path !== undefined && starting !== undefined
          ? adviceForPath(path, starting)
          : 'Set it for all connections in the option pool, or by SET LOCAL in a read-only transaction'
      return `reads run on the primary (connection-state), because their client has changed the setting ${JSON.stringify(name)}. ${advice}`
    })
  }
}

function keyOf(sent: Sent, earlier: CarriedSettings | undefined): string {
  return JSON.stringify([earlier?.forStatement, statementText(sent.input), ...valuesOf(sent).map(String)])
}
