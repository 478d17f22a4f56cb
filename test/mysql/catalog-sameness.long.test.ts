/**
 * Goes through the server's own lists of functions and system tables, and compares each read that a replica serves with the
 * primary's answer: directly, in a view, and in a stored function behind a view. The replica differs in all that is local.
 */
import mysql from 'mysql2/promise'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { VirtualClock } from '../../src/core/time/virtual-clock.ts'
import { ViewDefinitions } from '../../src/engines/mysql/connections/catalog/view-definitions.ts'
import type { Row } from '../../src/engines/mysql/server/internal-queries.ts'
import { HARMLESS, READS_STATE } from '../../src/engines/mysql/statement/builtins.ts'
import { Classifier } from '../../src/engines/mysql/statement/index.ts'
import { type Cluster, startMysqlCluster } from '../../src/testing/index.ts'
import { type FakeClock, faketimeMissing, restartWithClock } from '../support/fake-clock.ts'
import { describeEachFlavor, MYSQL_START_MS } from '../support/mysql-flavors.ts'
import { until } from '../support/until.ts'
import { open, runAll, scalar, untilServedBy } from './open-database.ts'

const REPLICA = 'replica-1'
/** These differ from call to call on any server. */
const RANDOM = /^(rand|random_bytes|uuid)$/
const CONTROL = 'concat'
const HALF_YEAR_SECONDS = 182 * 86_400
const ARGUMENTS = ['', "'1'", "'1', '1'", "'1', '1', '1'"]

/** MySQL lists no built-in functions but those of its help, which a build may lack. So our own lists are tried as well. */
const NAMES = {
  mysql: 'SELECT name FROM mysql.help_topic UNION SELECT word FROM information_schema.KEYWORDS',
  mariadb: 'SELECT `function` AS name FROM information_schema.SQL_FUNCTIONS UNION SELECT word FROM information_schema.KEYWORDS',
}
const SYSTEM_TABLES = `SELECT CONCAT(table_schema, '.', table_name) AS name FROM information_schema.TABLES WHERE table_schema <> DATABASE()`

interface Probe {
  readonly name: string
  readonly way: string
  readonly text: string
  readonly view?: string
}

async function answerOf(connection: mysql.Connection, sql: string): Promise<string> {
  return connection.query({ sql, rowsAsArray: true }).then(
    ([rows]) => JSON.stringify(rows),
    error => `error ${error.errno}`,
  )
}

describeEachFlavor('what a view depends on', flavor => {
  let cluster: Cluster
  let clock: FakeClock | undefined
  let primary: mysql.Connection
  let replica: mysql.Connection
  let wrapped = 0

  beforeAll(async () => {
    cluster = await startMysqlCluster({ flavor, replicas: 1 })
    if (!faketimeMissing) clock = await restartWithClock(cluster, REPLICA, HALF_YEAR_SECONDS)
    primary = await mysql.createConnection(cluster.url('primary'))
    replica = await mysql.createConnection(cluster.url(REPLICA))
    await primary.query("SELECT GET_LOCK('1', 0)")
  }, MYSQL_START_MS)
  afterAll(async () => {
    await Promise.all([primary?.end(), replica?.end()])
    await cluster?.close()
    clock?.[Symbol.dispose]()
  })

  const accepts = (sql: string) => primary.query(sql).then(Boolean, () => false)
  const namesBy = async (sql: string) => (await primary.query<mysql.RowDataPacket[]>(sql))[0].map(({ name }) => String(name))

  /** Creating a view is slow. So none is made for a call that a replica may serve, and that has the same answer there. */
  async function createProbes(classifier: Classifier): Promise<Probe[]> {
    const probes: Probe[] = []
    const schemas = new Set<string | undefined>()

    for (const [name, value] of await calls()) {
      const text = `SELECT ${value}`
      probes.push({ name, way: 'directly', text })
      const isSame = classifier.classify(text).standby && (await haveSameAnswer(text))
      if (!isSame || name === CONTROL) probes.push(...(await wrap(name, value, HARMLESS.has(name) || READS_STATE.has(name))))
    }

    for (const name of await namesBy(SYSTEM_TABLES)) {
      const value = `(SELECT COUNT(*) FROM ${name})`
      probes.push({ name, way: 'directly', text: `SELECT ${value}` })
      const [schema] = name.split('.')
      if (!schemas.has(schema)) probes.push(...(await wrap(name, value, true)))
      schemas.add(schema)
    }

    return probes
  }

  /** A call of each function, by its name. PREPARE tells whether the server accepts it, and does not run it. */
  async function calls(): Promise<Map<string, string>> {
    const listed = (await namesBy(NAMES[flavor])).map(name => name.toLowerCase()).filter(name => /^\w+$/.test(name))
    const found = new Map<string, string>()
    for (const name of new Set([...listed, ...HARMLESS, ...READS_STATE])) {
      for (const call of ARGUMENTS.map(values => `${name}(${values})`))
        if (!found.has(name) && (await accepts(`PREPARE probe FROM "SELECT (${call})"`))) found.set(name, call)
    }
    return found
  }

  async function wrap(name: string, value: string, alsoInFunction: boolean): Promise<Probe[]> {
    const id = ++wrapped
    const probes: Probe[] = []
    const addView = async (way: string, view: string, shown: string) => {
      if (await accepts(`CREATE VIEW ${view} AS SELECT ${shown} AS it`))
        probes.push({ name, way, text: `SELECT it FROM ${view}`, view })
    }

    await addView('in a view', `v${id}`, value)
    if (alsoInFunction && (await accepts(`CREATE FUNCTION f${id}() RETURNS longblob READS SQL DATA RETURN ${value}`)))
      await addView('in a function', `w${id}`, `f${id}()`)
    return probes
  }

  async function haveSameAnswer(text: string): Promise<boolean> {
    const [expected, observed] = await Promise.all([answerOf(primary, text), answerOf(replica, text)])
    return observed === expected
  }

  async function definitionsOf(views: readonly string[]): Promise<ViewDefinitions> {
    const query = async (sql: string) => (await primary.query(sql))[0] as Row[]
    const definitions = new ViewDefinitions({
      clock: new VirtualClock(),
      onServer: work => work(query, {}),
      isView: name => views.includes(name),
      onFailure: error => expect.unreachable(String(error)),
    })
    await definitions.refresh(views)
    return definitions
  }

  test('a view of locks is read from the primary, also behind another view or a function', async () => {
    await runAll(
      cluster,
      'primary',
      "CREATE VIEW free AS SELECT IS_FREE_LOCK('1') AS it",
      'CREATE VIEW nested AS SELECT it FROM free',
      'CREATE FUNCTION is_free() RETURNS int READS SQL DATA BEGIN DECLARE n int; SELECT it INTO n FROM nested; RETURN (n); END',
      'CREATE VIEW calling AS SELECT is_free() AS it',
      'CREATE FUNCTION seven() RETURNS int READS SQL DATA BEGIN DECLARE n int; SELECT 7 INTO n; RETURN (n); END',
      'CREATE VIEW harmless AS SELECT seven() AS it',
    )
    await cluster.caughtUp()
    const session = (await open(cluster)).db.session()

    await until(async () => (await scalar(session, 'SELECT it FROM free')) === 0, 'the views are listed')
    expect(await untilServedBy(session, REPLICA, 'SELECT it FROM harmless')).toEqual([7])
    for (const view of ['free', 'nested', 'calling'])
      for (let count = 0; count < 3; count++) expect(await scalar(session, `SELECT it FROM ${view}`), view).toBe(0)

    await cluster.query('primary', 'CREATE OR REPLACE VIEW harmless AS SELECT it FROM free')
    await until(async () => (await scalar(session, 'SELECT it FROM harmless')) === 0, 'the new definition is noticed')
  })

  test('a view whose definition is hidden is read from the primary, until the user may see it', async () => {
    await runAll(
      cluster,
      'primary',
      'CREATE VIEW secret AS SELECT 7 AS it',
      'CREATE USER reader',
      `GRANT SELECT, ${flavor === 'mysql' ? 'REPLICATION CLIENT' : 'REPLICA MONITOR, BINLOG MONITOR'} ON *.* TO reader`,
    )
    await cluster.caughtUp()
    const { db, log } = await open(cluster, {}, 'reader')
    const session = db.session()

    await until(
      () => scalar(session, 'SELECT it FROM secret').then(() => log.some(line => /secret.*Grant SHOW VIEW/.test(line))),
      'it is logged',
    )
    expect(session.lastOutcome?.node).toBe('primary')
    await untilServedBy(session, REPLICA, '/* tidemark: replica */ SELECT it FROM secret')

    await cluster.query('primary', 'GRANT SHOW VIEW ON *.* TO reader')
    await untilServedBy((await open(cluster, {}, 'reader')).db.session(), REPLICA, 'SELECT it FROM secret')
  })

  test('a hidden view costs only its own reads, and the documented grants end that', async () => {
    await runAll(
      cluster,
      'primary',
      'CREATE TABLE tasks (state int)',
      'INSERT INTO tasks VALUES (7)',
      "CREATE VIEW state AS SELECT IS_FREE_LOCK('1') AS it",
      'CREATE FUNCTION twice(n int) RETURNS int DETERMINISTIC RETURN 2 * n',
      'CREATE VIEW plain_tasks AS SELECT state FROM tasks',
      'CREATE VIEW doubled AS SELECT twice(state) AS it FROM tasks',
      'CREATE USER modest',
      'GRANT SELECT ON app.* TO modest',
      `GRANT ${flavor === 'mysql' ? 'REPLICATION CLIENT' : 'REPLICA MONITOR, BINLOG MONITOR'} ON *.* TO modest`,
    )
    await cluster.caughtUp()
    const newSession = async () => (await open(cluster, {}, 'modest')).db.session()
    const session = await newSession()

    await untilServedBy(session, REPLICA, 'SELECT ?? FROM ?? WHERE 1 = ?', [['state'], 'app.tasks', 1])
    await untilServedBy(session, REPLICA, 'SELECT a.state FROM tasks a JOIN tasks b ON (a.state = b.state) ORDER BY a.state')
    const ofView = [
      ['SELECT it FROM ??', ['state']],
      ['SELECT it FROM ? WHERE 1', [mysql.raw('state')]],
      ['SELECT it FROM tasks a JOIN tasks b ON a.state = b.state, app.state'],
    ] as const
    for (const [sql, values] of ofView) expect(await scalar(session, sql, values), sql).toBe(0)

    const queryFormat = (sql: string, values: unknown) => mysql.format(sql, values ? ['state'] : [])
    const renaming = (await open(cluster, { pool: { queryFormat } }, 'modest')).db.session()
    await untilServedBy(renaming, REPLICA, 'SELECT state FROM tasks')
    expect(await scalar(renaming, 'SELECT it FROM ??', ['tasks'])).toBe(0)

    await cluster.query('primary', 'GRANT TRIGGER, SHOW VIEW ON app.* TO modest')
    await untilServedBy(await newSession(), REPLICA, 'SELECT state FROM plain_tasks')
    await cluster.query('primary', `GRANT ${flavor === 'mysql' ? 'SHOW_ROUTINE ON *.*' : 'SELECT ON mysql.proc'} TO modest`)
    await untilServedBy(await newSession(), REPLICA, 'SELECT it FROM doubled')
  })

  test('each function and system table that a replica serves has the answer of the primary', { timeout: 900_000 }, async ({
    skip,
  }) => {
    skip(faketimeMissing !== undefined, faketimeMissing)
    const classifier = new Classifier()
    classifier.noteServer(flavor)
    const probes = await createProbes(classifier)
    await cluster.caughtUp(REPLICA, { timeoutMs: 600_000 })
    const definitions = await definitionsOf(probes.flatMap(({ view }) => view ?? []))
    const [differences, ofClock, compared] = [new Set<string>(), new Set<string>(), new Set<string>()]

    for (const { name, way, text, view } of probes.filter(({ name }) => !RANDOM.test(name))) {
      const byText = classifier.classify(text)
      const inherited = view === undefined ? undefined : definitions.dependenceOf(view)
      if (!byText.standby || inherited?.obstacle !== undefined) continue

      compared.add(`${name} ${way}`)
      if (!(await haveSameAnswer(text))) (byText.usesClock || inherited?.usesClock ? ofClock : differences).add(`${name} ${way}`)
    }

    console.log(
      `${new Set(probes.map(({ name }) => name)).size} names in ${probes.length} reads, ${compared.size} reads offloaded`,
    )
    expect([...differences]).toEqual([])
    expect([...compared]).toEqual(expect.arrayContaining(['concat directly', 'concat in a view', 'concat in a function']))
    expect([...ofClock]).toEqual(expect.arrayContaining(['now directly', 'curdate in a view', 'unix_timestamp in a function']))
  })
})
