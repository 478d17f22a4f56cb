/** Checks a new connection before its first use (rule 1 in ARCHITECTURE.md), and sets it up, also after each reset. */

import type { Connection } from 'mysql2'
import type { Cluster } from '../../../../core/cluster/cluster.ts'
import { writesOf } from '../../../../core/position/executed.ts'
import type { Position } from '../../../../core/position/position.ts'
import type { Observation } from '../../../../core/position/timeline.ts'
import type { Clock } from '../../../../core/time/clock.ts'
import { repeatSetUp } from '../../../sql/connections/repeated-set-up.ts'
import { awaitListeners } from '../../../sql/connections/statement-watch.ts'
import { isServerError } from '../../driver/driver-errors.ts'
import type { Wire } from '../../driver/wire.ts'
import { CHECK, isOn, LOCATE, PLAIN_CHECK, READ_ONLY, type Row } from '../../server/internal-queries.ts'
import { boundsReads } from '../../server/positions.ts'
import { assignment, type LoginSettings, lostByReset, querySettings } from '../../server/session-settings.ts'
import { comparableValues, type SessionFacts, userIn } from '../../server/session-view.ts'
import { CONFIRM_NO_AUTOCOMMIT, type ConnectionUse, sessionQuery, setUp, setUpAfterReset } from '../../server/set-up.ts'
import type { CheckBatch } from './check-batch.ts'
import type { Observer } from './observer.ts'
import { pendingSetups } from './pending-setups.ts'
import type { NodeSettings } from './primary-settings.ts'
import { withExactStart } from './server-start.ts'

/** What is known of a connection. It leads to one life of one server. */
export interface Checked {
  readonly row: Row
  readonly seen: Observation
  readonly writes: string | undefined
  readonly autocommit: boolean
  readonly isReadOnly: boolean
  /** See {@link CheckContext.isReader}. */
  readonly isReader: boolean
  readonly isLogged: boolean
  /** The settings that the connection was given, before the application has set it up. `undefined`: they are not known. */
  readonly settings: LoginSettings | undefined
  /** What a new connection shows after the application's setup. */
  readonly facts: SessionFacts
  /** Whether a reset gives what a new connection would have. The server runs `init_connect` only at a login. */
  readonly canReset: boolean
  /** Asks the server for its position, after all earlier statements on this connection. */
  locate(): Promise<Observation>
  /** Asks for a position that includes all that this connection has written or read. */
  position(): Promise<Position | undefined>
  /**
   * Resets the connection, and sets it up again. If a step fails, the connection is cut.
   *
   * The server's reset keeps the database that USE has selected. `restoresDatabase` returns to that of the login, before the
   * application's setup can run in a tenant's database. Isolation does not depend on this flag, because the last step fails
   * unless the server finds the database, user and role of a new connection (`setUp`).
   */
  reset(options?: { readonly restoresDatabase: boolean }): Promise<void>
}

export interface CheckContext {
  readonly observer: Observer
  readonly cluster: Cluster
  readonly clock: Clock
  /** Whether the connection is read-only on a primary, too. */
  readonly onlyReads: boolean
  /** Whether it is one of the read pool's own connections to the primary. */
  readonly isReader?: boolean
  readonly settings: NodeSettings
  /** Whether the login shows which settings the application's user gets. */
  readonly reportsSettings: boolean
  readonly batch?: CheckBatch | undefined
  /** Lets the application set the connection up. `undefined`: the connection is Tidemark's own. */
  readonly onConnection: ((connection: Connection) => void) | undefined
  /** Whether `onConnection` would reach a listener of the application now. */
  hasSetup(): boolean
}

type SetUp = Pick<Checked, 'row' | 'autocommit' | 'isReadOnly' | 'isLogged' | 'settings' | 'facts' | 'canReset' | 'reset'>

const unlessRefused = (error: unknown) => (isServerError(error) ? undefined : Promise.reject(error))

export async function check(wire: Wire, context: CheckContext): Promise<Checked> {
  const { observer, cluster, clock, settings, onConnection } = context
  const query = (sql: string) => wire.query(sql)
  const sentAt = clock.now()
  const queryOnce = (await context.batch?.prefetch(query)) ?? query
  const answer = (await queryOnce(CHECK).catch(unlessRefused)) ?? (await queryOnce(PLAIN_CHECK))
  const row = await withExactStart(query, CHECK, answer[0]!, cluster.primary === undefined)
  const seen = await observer.observe(queryOnce, row, sentAt)
  const { incarnation, role, refusal } = seen
  const login = context.reportsSettings ? await querySettings(queryOnce, row).catch(unlessRefused) : undefined
  if (login !== undefined) settings.login = login

  const locate = async () => {
    const sentAt = clock.now()
    const answer = refusal === undefined ? (await query(LOCATE))[0]! : row
    return observer.describe(answer, { sentAt, receivedAt: clock.now(), incarnation, role })
  }

  const hasBound = refusal === undefined && boundsReads(row, role === 'primary')
  const isReadOnly = role === 'replica' || context.onlyReads
  const facts = { database: row.db ?? '', user: userIn(row), values: login && comparableValues(login) }
  const own = {
    row,
    autocommit: isOn(row.autocommit ?? '1'),
    isReadOnly,
    isLogged: true,
    settings: login,
    facts,
    canReset: false,
  }
  return {
    ...(onConnection === undefined ? await forTidemark(wire, own) : await forApplication(wire, own, context)),
    isReader: context.isReader === true,
    seen,
    writes: writesOf(seen),
    locate,
    position: async () => (hasBound ? cluster.positionOf(await locate()) : undefined),
  }
}

/** Without autocommit, the release would roll back the token store's writes. */
async function forTidemark(wire: Wire, own: Omit<SetUp, 'reset'>): Promise<SetUp> {
  if (!own.autocommit) await wire.query('SET SESSION autocommit = 1')
  return { ...own, autocommit: true, reset: async () => wire.cut() }
}

/** The order is that of a plain pool on the primary: the login's settings, then the application's. Tidemark's come last. */
async function forApplication(wire: Wire, own: Omit<SetUp, 'reset'>, context: CheckContext): Promise<SetUp> {
  const query = (sql: string) => wire.query(sql)
  const given = own.isReadOnly ? await context.settings.forReads(query, own.settings) : undefined
  const values = given?.values ?? own.settings?.values
  const settingsFacts = await observeSetup(wire, own.row, given?.source ?? own.settings, context)

  const session = (await query(sessionQuery(own.row)).catch(unlessRefused))?.[0]
  const autocommit = isOn(session?.autocommit ?? own.row.autocommit ?? '1')
  const lacksAutocommit = session !== undefined && !autocommit
  if (lacksAutocommit) await query(CONFIRM_NO_AUTOCOMMIT)

  const setUpText = session && setUp(own.row, session, useOf(own, context))
  // A server that tracks nothing still serves: positions are asked for, and a connection with state is closed.
  const isSetUp = setUpText !== undefined && (await query(setUpText).catch(unlessRefused)) !== undefined
  if (!isSetUp && own.isReadOnly) await query(READ_ONLY)

  // The server forgets the mode that the driver has asked for, and MySQL also the character set.
  const lost = isSetUp && values && session ? lostByReset(values, session) : values
  const inOneStep = isSetUp && autocommit && lost && session && setUpAfterReset(own.row, session, useOf(own, context), lost)

  const restoreInSteps = async (database: Row[string]) => {
    if (lost !== undefined) await query(assignment(lost))
    if (database) await query(`USE \`${database.replaceAll('`', '``')}\``)
    await repeatSetUp(wire.connection, () => runApplicationSetup(wire, context))
    if (lacksAutocommit) await query(CONFIRM_NO_AUTOCOMMIT)
    if (isSetUp || own.isReadOnly) await query(isSetUp ? setUpText : READ_ONLY)
  }
  const reset: Checked['reset'] = async options => {
    await new Promise<void>((resolve, reject) => wire.connection.reset(error => (error ? reject(error) : resolve())))
    const database = options?.restoresDatabase ? own.row.db : undefined
    await (inOneStep && !database && !context.hasSetup() ? query(inOneStep) : restoreInSteps(database))
  }

  return {
    row: { ...own.row, db: session?.db ?? own.row.db },
    autocommit,
    isReadOnly: own.isReadOnly || isOn(session?.read_only),
    isLogged: isOn(session?.logs ?? '1'),
    settings: own.isReadOnly ? given?.source : own.settings,
    facts: { database: session?.db ?? own.facts.database, user: userIn(session ?? own.row), ...settingsFacts },
    canReset: isSetUp && values !== undefined && !isOn(session!.has_init_connect),
    reset: options =>
      reset(options).catch(error => {
        wire.cut(error)
        throw error
      }),
  }
}

function useOf({ isReadOnly }: Pick<SetUp, 'isReadOnly'>, { isReader }: CheckContext): ConnectionUse {
  if (isReader) return 'reader'
  return isReadOnly ? 'replica' : 'primary'
}

/** Runs the first setup, and finds out which of the settings `before` it has changed. */
async function observeSetup(
  wire: Wire,
  server: Row,
  before: LoginSettings | undefined,
  context: CheckContext,
): Promise<Pick<SessionFacts, 'values' | 'changed'>> {
  await runApplicationSetup(wire, context)
  const earlier = before && comparableValues(before)
  const isCompared = context.hasSetup() && context.cluster.nodes.length > 1
  const after = isCompared ? await querySettings(sql => wire.query(sql), server).catch(unlessRefused) : undefined
  if (earlier === undefined || after === undefined) return { values: earlier }

  const values = comparableValues(after)
  return { values, changed: Object.keys(values).filter(name => name in earlier && values[name] !== earlier[name]) }
}

async function runApplicationSetup({ connection }: Wire, { onConnection, hasSetup }: CheckContext): Promise<void> {
  const emit = () => {
    onConnection?.(connection)
    return pendingSetups.get(connection)
  }
  await (hasSetup() ? awaitListeners(connection, emit) : emit())
}
