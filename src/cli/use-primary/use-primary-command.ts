/**
 * The command `tidemark use-primary`: a person tells the application which server is the primary, as with the method
 * `usePrimary()`. The command stores this decision on the chosen server. All processes of the application read it on
 * that server and follow it (`core/failover/succession.ts`). So the command does not need to reach these processes.
 */

import { nextOperatorDecision } from '../../core/failover/claim.ts'
import { ConfigurationError } from '../../core/support/errors.ts'
import { systemClock } from '../../core/time/clock.ts'
import type { PostgresNodeSpec } from '../../engines/postgres/config.ts'
import { storeDecision } from '../../engines/postgres/connections/internal/store-decision.ts'
import { type Driver, loadDriver } from '../../engines/postgres/driver/driver.ts'
import { onOwnConnection } from '../../engines/postgres/driver/own/own-connection.ts'
import { nodeSpecs } from '../../engines/postgres/node-specs.ts'
import { newestDecision, STORED } from '../../engines/postgres/server/decisions.ts'
import { engineOf } from '../../verify/engines/index.ts'
import { type Command, EXIT, parse } from '../command.ts'
import { describeError, UsageError, usageErrorOf } from '../errors.ts'
import { printable } from '../terminal.ts'

const HELP = `Tells all running processes of the application which server is the primary.

Usage: tidemark use-primary NAME URL… [--json]
       tidemark use-primary db-2 postgres://app@db-1/app postgres://app@db-2/app

NAME is the host of one of the URLs, or its host:port. Give the URLs of all servers, with the application's database.
The server must already accept writes, because this command does not promote it.

The decision is stored on that server. Running processes follow it within seconds, idle processes at their next request.
Processes with the 'authority' option ignore it. For those, change the primary at the authority.

Options:
      --json  Print one JSON object
  -h, --help  Show this help

Exit codes: 0 the decision is stored, 1 it is not.`

const TIMEOUT_MS = 5_000
/**
 * Each decision about the primary has a number, and the greatest number counts. A server that does not answer may
 * hold decisions that we cannot see. So the number of a new decision leaves room for this many unseen ones.
 */
const UNSEEN_DECISIONS = 10

interface ServerRow {
  readonly recovering: boolean
  readonly system: string
  readonly database: string
  readonly stored: string
}

type Server = { readonly name: string } & ({ readonly answer: ServerRow } | { readonly problem: string })

const INTERNAL_QUERY = `SELECT pg_is_in_recovery() AS recovering, (SELECT system_identifier::text FROM pg_control_system()) AS system,
  current_database() AS database, ${STORED}`

export const usePrimaryCommand: Command = {
  name: 'use-primary',
  summary: 'Tell all running processes which server is the primary',
  help: HELP,
  async run(args, terminal) {
    const { values, positionals } = parse(args, { json: { type: 'boolean' } })
    const [name, ...urls] = positionals
    if (name === undefined || urls.length === 0 || URL.canParse(name)) {
      throw new UsageError('Expected the name of a server, such as db-2, and then the URLs of all servers')
    }

    if (engineOf(urls[0]!).name !== 'postgres') {
      throw new UsageError(
        'This command needs PostgreSQL, because MySQL and MariaDB store no decision. Set read_only = ON on every server but the primary, or use an authority',
      )
    }

    const specs = specsOf(urls)
    const chosen = find(name, specs)
    const driver = await loadDriver()
    const servers = await Promise.all(specs.map(spec => queryServer(spec, driver)))
    const { database } = checked(chosen.id, servers)
    await leave(chosen, decisionAfter(servers), driver)
    const others = servers.filter(server => server.name !== chosen.id).map(stateOf)
    if (values.json === true) terminal.print(JSON.stringify({ primary: chosen.id, database, others }, null, 2))
    else terminal.print(...describe(chosen.id, database, others))
    return EXIT.OK
  },
}

function specsOf(urls: readonly string[]): readonly PostgresNodeSpec[] {
  try {
    return nodeSpecs({ nodes: urls, connectTimeoutMs: TIMEOUT_MS })
  } catch (error) {
    throw usageErrorOf(error)
  }
}

function find(name: string, specs: readonly PostgresNodeSpec[]): PostgresNodeSpec {
  const named = specs.filter(({ id }) => id === name || id.slice(0, id.lastIndexOf(':')) === name)
  if (named.length === 1) return named[0]!
  const names = specs.map(({ id }) => id).join(', ')
  throw new UsageError(`${named.length === 0 ? 'No URL leads' : 'Several URLs lead'} to "${name}"; the servers are ${names}`)
}

async function queryServer({ id: name, clientConfig }: PostgresNodeSpec, driver: Driver): Promise<Server> {
  try {
    const { rows } = await onOwnConnection(driver, clientConfig, TIMEOUT_MS, systemClock, client =>
      client.query<ServerRow>(INTERNAL_QUERY),
    )
    return { name, answer: rows[0]! }
  } catch (error) {
    return { name, problem: describeError(error) }
  }
}

/**
 * Returns what the chosen server says about itself. Throws if this server does not answer or is a standby. Also throws
 * if the URLs lead to different clusters or databases: the application reads decisions on the primary only in its own
 * database.
 */
function checked(name: string, servers: readonly Server[]): ServerRow {
  const chosen = servers.find(server => server.name === name)!
  if ('problem' in chosen) throw refusal(`${name} is unreachable or rejected the connection: ${chosen.problem}`)

  const { answer } = chosen
  if (answer.recovering) {
    throw refusal(`${name} is a standby. To make it the primary, promote it first: SELECT pg_promote()`)
  }

  for (const other of servers) {
    if ('problem' in other) continue
    const { system, database } = other.answer
    if (system !== answer.system) throw refusal(`${other.name} belongs to a different cluster than ${name}. Remove its URL`)
    if (database !== answer.database) {
      throw refusal(
        `the URLs name the databases ${answer.database} and ${database}. Use the one that the application connects to`,
      )
    }
  }

  return answer
}

function refusal(why: string, cause?: unknown): ConfigurationError {
  return new ConfigurationError(`${printable(why)}. Nothing has changed.`, { cause })
}

/**
 * The number for this command's decision on which server is the primary. It is greater than the numbers of all
 * decisions on the servers that answer. Standbys count too: they may know a decision of a primary that is gone.
 */
function decisionAfter(servers: readonly Server[]): number {
  const known = Math.max(...servers.map(server => ('answer' in server ? newestDecision(server.answer.stored) : 0)))
  let decision = nextOperatorDecision(known)
  if (servers.some(server => 'problem' in server))
    for (let i = 0; i < UNSEEN_DECISIONS; i++) decision = nextOperatorDecision(decision)
  return decision
}

async function leave({ id, clientConfig }: PostgresNodeSpec, number: number, driver: Driver): Promise<void> {
  try {
    await onOwnConnection(driver, clientConfig, TIMEOUT_MS, systemClock, client => storeDecision(client, { number }))
  } catch (error) {
    const { severity } = error as { severity?: string }
    // The connection broke before the server answered. So the server may or may not have stored that it is the primary.
    if (severity === undefined)
      throw new Error(`${id} did not respond (${describeError(error)}). Run this command again`, { cause: error })
    throw refusal(`${id} could not store the decision: ${describeError(error)}`, error)
  }
}

interface Other {
  readonly node: string
  readonly state: 'takes-writes' | 'standby' | 'silent'
  /** Why the server did not answer. */
  readonly problem?: string
}

function stateOf(server: Server): Other {
  if ('problem' in server) return { node: server.name, state: 'silent', problem: server.problem }
  return { node: server.name, state: server.answer.recovering ? 'standby' : 'takes-writes' }
}

function describe(name: string, database: string, others: readonly Other[]): string[] {
  const lines = others.flatMap(({ node, state, problem = '' }) => {
    if (state === 'takes-writes')
      return [`${node} also accepts writes, but Tidemark no longer sends it any. Stop it, and rebuild it as a standby.`]
    if (state === 'silent')
      return [
        `${node} is unreachable or rejected the connection: ${printable(problem)}. If it was the primary, rebuild it as a standby before you use it again.`,
      ]
    return []
  })

  return [
    `${name} is the primary now, for all processes that use the database ${printable(database)}.`,
    'They switch within seconds, or at their next request if they are idle. Each logs the change.',
    "Processes with the option 'authority' do not follow: change the primary at the authority.",
    ...lines,
  ]
}
