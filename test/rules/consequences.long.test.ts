/**
 * Records what follows from each kind of statement on the primary, as an application and its metrics see it. Each cell of
 * `consequences/*.txt` has five letters, or a dot where the answer is no:
 *
 * - `P`: the session records a position.
 * - `H`: commit wait holds the answer.
 * - `W`: the write policy applies.
 * - `C`: the metrics count a write.
 * - `R`: the statement is retried if the primary crashes before it answers.
 *
 * The header of `src/engines/sql/statement/consequences.ts` explains where the paths differ.
 */
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { expect, onTestFinished, test, vi } from 'vitest'
import { systemClock } from '../../src/core/time/clock.ts'
import { portOf, SECRET, until } from '../support/database.ts'
import { PATIENCE_MS } from '../support/patience.ts'
import { type TcpProxy, tcpProxy } from '../support/tcp-proxy.ts'
import { POLICY, type Send, sendersOf } from './consequences/senders.ts'
import { STATEMENTS, schema } from './consequences/statements.ts'
import { outcomeOf, WAITS_FOR_FAILOVER } from './outage.ts'
import { APPLICATIONS, type Application } from './table/applications.ts'
import { describeRule, REPLICA, type Servers } from './table/index.ts'

interface Cell {
  readonly kind: string
  readonly path: string
  readonly sql: string
  readonly application: Application
  readonly send: Send
  answers: string
}

const REFUSED = 'refused'
const except = { PgBouncer: 'a pooler changes how a statement is sent, not what follows from it' }

describeRule("a statement's consequences", { schema, except }, servers => {
  test('are those of the recorded table', { timeout: 10 * PATIENCE_MS }, async () => {
    const restorePace = slowDownClock()
    const relay = await tcpProxy(portOf(servers.url('primary')))
    onTestFinished(() => relay.close())

    const cells = await openCells('library', servers, relay)
    for (const cell of cells) await observe(cell)
    const ofProxy = servers.engine === 'postgres' ? await openCells('proxy', servers, relay) : []
    for (const cell of ofProxy) await observe(cell)
    cells.push(...ofProxy)

    const sent = cells.filter(({ answers }) => answers !== REFUSED)
    const outcomes = await sendUnanswered(sent, relay)
    restorePace()
    await servers.cluster.kill('primary')
    relay.cut()
    await servers.cluster.start('primary')
    for (const [index, cell] of sent.entries()) cell.answers += (await outcomes[index]) === 'done' ? 'R' : '.'

    await expect(tableOf(cells)).toMatchFileSnapshot(`consequences/${servers.engine}.txt`)
  })
})

/** The answers are more cautious while the last catalog check is older than a second, as it may be on a busy machine. */
function slowDownClock(): () => void {
  const realNow = systemClock.now.bind(systemClock)
  const now = vi.spyOn(systemClock, 'now').mockImplementation(() => realNow() / 20)
  const wallNow = vi
    .spyOn(systemClock, 'wallNow')
    .mockImplementation(() => Math.floor(performance.timeOrigin + systemClock.now()))
  onTestFinished(() => {
    now.mockRestore()
    wallNow.mockRestore()
  })

  return () => {
    const behindMs = realNow() - systemClock.now()
    now.mockImplementation(() => realNow() - behindMs)
  }
}

/** Opens an application that reaches the primary through `relay`, and has looked up the names of all statements. */
async function openCells(name: 'library' | 'proxy', servers: Servers, relay: TcpProxy): Promise<Cell[]> {
  const { engine } = servers
  const primary = Object.assign(new URL(servers.url('primary')), { port: relay.port }).href
  const options = {
    ...WAITS_FOR_FAILOVER,
    name,
    nodes: [primary, servers.url(REPLICA)],
    secret: SECRET,
    guarantee: 'commit-wait',
    pollTimeoutMs: 4 * PATIENCE_MS,
    logger: { warn() {} },
    ...(name === 'library' && { pool: engine === 'mysql' ? { connectionLimit: 150 } : { max: 150 } }),
  }
  const application = await APPLICATIONS[name]({ servers, login: undefined, options, ormOptions: {} })
  onTestFinished(() => application.close())

  const senders = Object.entries(sendersOf(application, engine))
  const [, warmUp] = senders[0]
  for (const sql of Object.values(STATEMENTS[engine])) await warmUp(sql).catch(unlessRefused)
  // Names are looked up in order, so this one comes last.
  const isKnown = async () => servers.nodeAt((await warmUp(`SELECT port FROM ${servers.here}`)).rows[0].port) === REPLICA
  await until(isKnown, 'a replica serves')

  return Object.entries(STATEMENTS[engine]).flatMap(([kind, sql]) =>
    senders.map(([path, send]) => ({ kind, sql, path, send, application, answers: '' })),
  )
}

/** The pool refuses a statement that only leaves state. */
function unlessRefused(error: { readonly code?: string }): undefined {
  if (error.code !== 'TIDEMARK_CONFIGURATION') throw error
}

/** Finds the first four answers. */
async function observe(cell: Cell): Promise<void> {
  const writes = () => cell.application.db.stats().writes.certain
  const waits = new Set<string>()
  const noteWait = event => waits.add(event.policy)
  let writesBefore = 0

  const beforeStatement = () => {
    writesBefore = writes()
    subscribe('tidemark:acknowledged', noteWait)
  }
  const sending = cell.send(cell.sql, beforeStatement).catch(unlessRefused)
  const sent = await sending.finally(() => unsubscribe('tidemark:acknowledged', noteWait))

  const answers = [sent?.hasPosition, waits.has('commit-wait'), waits.has(POLICY.name), writes() > writesBefore]
  cell.answers = sent === undefined ? REFUSED : answers.map((isYes, index) => (isYes ? 'PHWC'[index] : '.')).join('')
}

/** Sends each cell's statement, and withholds the server's answer. Resolves once all are in flight. */
async function sendUnanswered(cells: readonly Cell[], relay: TcpProxy): Promise<Promise<string>[]> {
  const outcomes: Promise<string>[] = []

  for (const [index, { sql, send, kind, path }] of cells.entries()) {
    const mark = `/* cell ${index} */`
    let isSent = false
    relay.onRequest = (chunk, upstream) => {
      if (!chunk.includes(mark)) return
      upstream.pause()
      isSent = true
    }
    outcomes.push(outcomeOf(send(`${mark} ${sql}`)))
    await until(() => isSent, `the primary has got ${kind} by ${path}`)
  }

  relay.onRequest = undefined
  return outcomes
}

function tableOf(cells: readonly Cell[]): string {
  const kinds = [...new Set(cells.map(({ kind }) => kind))]
  const paths = [...new Set(cells.map(({ path }) => path))]
  const line = (title: string, columns: string[]) =>
    `${title.padEnd(24)}${columns
      .map(text => text.padEnd(15))
      .join('')
      .trim()}\n`
  const answersTo = (kind: string) => cells.filter(cell => cell.kind === kind).map(({ answers }) => answers)

  return line('', paths) + kinds.map(kind => line(kind, answersTo(kind))).join('')
}
