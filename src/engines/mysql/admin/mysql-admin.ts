/** MySQL and MariaDB for `tidemark status`. */

import { describeError } from '../../../core/support/describe-error.ts'
import { ConfigurationError } from '../../../core/support/errors.ts'
import { systemClock } from '../../../core/time/clock.ts'
import type { Admin, AdminConfig, ServerGroup } from '../../sql/admin/admin.ts'
import { type MysqlNodeSpec, nodeSpecs, type TidemarkConfig } from '../config.ts'
import { type Driver, requireDriver } from '../driver/driver.ts'
import { isServerError } from '../driver/driver-errors.ts'
import { onOwnWire } from '../driver/wire.ts'
import { shownEntries } from '../server/entries.ts'
import { queryLogFilters } from '../server/filters.ts'
import { CHECK, GROUP, isOn, PLAIN_CHECK, type RunQuery, tablesQuery, variablesIn } from '../server/internal-queries.ts'
import { queryLogStart } from '../server/log-start.ts'
import { queryReplication } from '../server/replication.ts'
import { tidemark } from '../tidemark.ts'
import { failureKindOf } from './failure-kind.ts'
import { ADVICE, examined, type Inspection, SETTINGS, type ServerFacts } from './server-problems.ts'

/** `MYSQL_PWD` has the password for URLs without one. Throws `ConfigurationError` for URLs that cannot be used. */
export function mysqlAdmin(urls: readonly string[], { authority, ...rest }: AdminConfig): Admin {
  if (authority !== undefined && authority.length > 1) {
    throw new ConfigurationError('MySQL takes one authority: an address that leads to the primary')
  }
  const driver = requireDriver()
  const pool = { password: process.env.MYSQL_PWD ?? '' }
  const config: TidemarkConfig = { ...rest, pool, nodes: urls, ...(authority && { authority: authority[0]! }) }
  const specs = nodeSpecs(config, driver)

  async function examine(): Promise<ServerGroup[]> {
    const all = await Promise.all(specs.map(spec => inspect(spec, driver)))
    return [
      { region: undefined, servers: specs.map(({ id }, index) => examined(id, all[index]!, all)), open: () => tidemark(config) },
    ]
  }
  return { advice: ADVICE, examine }
}

function inspect({ options, connectTimeoutMs }: MysqlNodeSpec, driver: Driver): Promise<Inspection> {
  return onOwnWire(driver, options, systemClock, connectTimeoutMs, wire => factsOf(sql => wire.query(sql))).catch(error => ({
    failure: { kind: failureKindOf(error), message: describeError(error) },
  }))
}

async function factsOf(query: RunQuery): Promise<ServerFacts> {
  const [row] = await query(CHECK).catch(error => (isServerError(error) ? query(PLAIN_CHECK) : Promise.reject(error)))
  const settings = variablesIn([...(await query(GROUP)), ...(await query(SETTINGS))])
  const tables = await query(tablesQuery(false)).catch(error => (isServerError(error) ? [] : Promise.reject(error)))
  return {
    row: row!,
    settings,
    replication: await queryReplication(query, row!, isServerError),
    logFilters: await queryLogFilters(query, row!, isServerError),
    logStart: row!.replicated && isOn(row!.relays) ? await queryLogStart(query, row!, isServerError) : undefined,
    entries: await shownEntries(query).catch(() => []),
    memoryTables: tables.filter(({ in_memory }) => isOn(in_memory)).map(({ db, name }) => `${db}.${name}`),
  }
}
