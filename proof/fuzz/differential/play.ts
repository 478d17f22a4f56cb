/** Plays a scenario: each client does the same through the proxy and on a direct connection, and the answers are compared. */
import { setTimeout as sleep } from 'node:timers/promises'
import { openProxy } from '../../../src/proxy/open-proxy.ts'
import * as wire from '../../../src/proxy/wire/index.ts'
import type { Tally } from '../target.ts'
import { CLOSED, Connection, isError, PATIENCE_MS } from './connection.ts'
import { Driver, type Encoded, fetchRows, textOf } from './driver.ts'
import { LIMITS, NOTICE_MS, withoutEndedSettings } from './limits.ts'
import type { ClientStep, OperatorStep, Request, Scenario, Trip } from './scenario.ts'
import { asApp, type Stage, untilServing } from './stage.ts'
import { TENANT_READS } from './statements.ts'
import { FAILING, type Sent } from './tap.ts'

/** Drivers decode rows and quote values by these. */
const REPORTED = ['TimeZone', 'DateStyle', 'IntervalStyle', 'standard_conforming_strings', 'client_encoding']
const COMMIT_WAIT_MS = 50
const ENDLESS = { text: 'select pg_sleep(600) from one' }

export class Difference extends Error {
  readonly direct: readonly string[]
  readonly proxied: readonly string[]
  /** The number of steps that were begun. */
  steps = 0
  /** What the proxy has sent to its servers in the last step. */
  sent: readonly Sent[] = []

  constructor(subject: string, direct: readonly string[], proxied: readonly string[]) {
    super(subject)
    this.direct = direct
    this.proxied = proxied
  }
}

/** Ends a scenario early: the oracle has run a request that the proxy has rightly refused. */
class Parted extends Error {}

/** One client, twice. */
interface Twin {
  readonly direct: Connection
  readonly proxied: Connection
  readonly driver: Driver
  /** Whether the primary has restarted since the login. */
  isSurvivor: boolean
  /** Whether its last answer was that to BEGIN. */
  hasOnlyBegun?: boolean
}

const isSame = (one: readonly string[], other: readonly string[]) => one.join('\n') === other.join('\n')

export async function play(stage: Stage, scenario: Scenario, seen: Tally): Promise<Difference | undefined> {
  await stage.reset()
  const waits = scenario.options.guarantee === 'commit-wait'
  const proxy = await openProxy({
    nodes: stage.urls,
    port: 0,
    users: new Map([['app', 'app']]),
    logger: { warn() {} },
    waitMs: 100,
    pollTimeoutMs: PATIENCE_MS,
    connectTimeoutMs: PATIENCE_MS,
    loginTimeoutMs: PATIENCE_MS,
    ...scenario.options,
    ...(waits && { commitWaitMs: COMMIT_WAIT_MS }),
  })
  const player = new Player(stage, proxy.url, seen)
  let steps = 0
  try {
    for (const step of scenario.steps) {
      steps++
      await ('client' in step ? player.act(step) : player.operate(step))
      // The operator's commits do not wait.
      if (waits && 'sql' in step) await sleep(2 * COMMIT_WAIT_MS)
    }
    await player.compareStored(await stage.stored('oracle'))
    return undefined
  } catch (error) {
    if (error instanceof Parted) return undefined
    if (error instanceof Difference) return Object.assign(error, { steps, sent: [...player.sent, ...stage.tap.take()] })
    throw error
  } finally {
    player.close()
    seen.count('reads on the fast path', proxy.fastPath.reads)
    await proxy.close()
  }
}

class Player {
  sent: Sent[] = []
  readonly #stage: Stage
  readonly #url: string
  readonly #seen: Tally
  readonly #twins = new Map<number, Twin>()

  constructor(stage: Stage, url: string, seen: Tally) {
    this.#stage = stage
    this.#url = url
    this.#seen = seen
  }

  async operate(step: OperatorStep): Promise<void> {
    const twins = [...this.#twins.values()]
    // A running transaction takes notice of new code only when it takes its next lock.
    if (step.kind === 'migrate-code' && twins.some(({ direct }) => direct.status !== 'I')) return
    if (
      step.kind === 'reload' &&
      step.name === 'default_transaction_isolation' &&
      twins.some(({ hasOnlyBegun }) => hasOnlyBegun)
    ) {
      return this.#seen.count(LIMITS.lateBegin)
    }
    if (!(await this.#stage.operate(step))) return
    this.#seen.count(step.kind)
    if (step.kind === 'reload' || step.kind === 'migrate-code') {
      this.#seen.count(step.kind === 'reload' ? LIMITS.reload : LIMITS.migration)
      await sleep(NOTICE_MS)
    }
    if (step.kind !== 'restart' || step.node !== 'primary') return
    for (const twin of twins) twin.isSurvivor = true
    await untilServing(this.#url)
  }

  async act(step: ClientStep): Promise<void> {
    await this.#stage.flush()
    this.#stage.tap.take()
    this.sent = []
    if (step.kind === 'connect') return void (await this.#connect(step.client, step.options, step.nth))
    const twin = this.#twins.get(step.client) ?? (await this.#connect(step.client, ''))
    if (step.kind !== 'send') this.#seen.count(step.kind)
    if (step.kind === 'send') await this.#sendPipeline(twin, step.pipeline)
    else if (step.kind === 'send-failing') await this.#send(twin, [step.request], step.nth)
    else if (step.kind === 'prepare') await this.#prepare(twin, step.request)
    else if (step.kind === 'trip') await this.#trip(twin, step)
    else if (step.kind === 'cancel-running') await this.#send(twin, [{ form: step.form, statements: [ENDLESS] }])
    else await Promise.all([twin.direct.server.cancel(), twin.proxied.server.cancel()])
    if (twin.direct.server.socket.destroyed) this.#twins.delete(step.client)
  }

  async compareStored(expected: readonly string[]): Promise<void> {
    const stored = await this.#stage.stored('primary')
    const only = (rows: readonly string[], others: readonly string[]) => rows.filter(row => !others.includes(row))
    if (!isSame(stored, expected)) throw new Difference('what is stored', only(expected, stored), only(stored, expected))
  }

  close(): void {
    for (const { direct, proxied } of this.#twins.values()) for (const each of [direct, proxied]) each.server.socket.destroy()
  }

  async #connect(client: number, options: string, nth?: number): Promise<Twin> {
    const old = this.#twins.get(client)
    await Promise.all([old?.direct.close(), old?.proxied.close()])
    if (nth !== undefined) this.#stage.tap.fail(nth)
    const proxied = await Connection.open(asApp(this.#url), options).catch(error => {
      throw new Difference('the login', ['accepted'], [String(error)])
    })
    this.sent.push(...this.#stage.tap.take())
    const twin = {
      proxied,
      direct: await Connection.open(this.#stage.oracleUrl, options),
      driver: new Driver(),
      isSurvivor: false,
    }
    this.#twins.set(client, twin)
    return twin
  }

  /** A survivor may be refused at any request, and the oracle must not run the later ones. */
  async #sendPipeline(twin: Twin, pipeline: readonly Request[]): Promise<void> {
    for (const part of twin.isSurvivor ? pipeline.map(request => [request]) : [pipeline]) await this.#send(twin, part)
  }

  async #prepare(twin: Twin, request: Request): Promise<void> {
    for (const each of twin.driver.preparations(request)) await this.#exchange(twin, [each], [])
  }

  async #trip(twin: Twin, trip: Trip): Promise<void> {
    const runs: Request[] = trip.does === 'bind' ? [{ form: 'described', statements: [trip.statement] }] : []
    await this.#exchange(twin, [twin.driver.encodeTrip(trip)], runs)
    const parser = this.sent.findLast(({ text, isRun }) => !isRun && text === textOf('named', trip.statement))?.node
    if (parser === 'primary' && trip.does === 'bind') this.#seen.count('reads copied to the primary at Bind')
    if (parser?.startsWith('replica') && trip.does !== 'bind') this.#seen.count('reads prepared on the replica')
  }

  async #send(twin: Twin, pipeline: readonly Request[], nth?: number): Promise<void> {
    const { driver, direct } = twin
    for (const request of pipeline) if (request.form === 'described' || nth !== undefined) await this.#prepare(twin, request)
    const [{ form, statements }] = pipeline as [Request]
    if (nth !== undefined) this.#stage.tap.fail(nth, textOf(form, statements[0]!))
    const encoded = pipeline.map(request => driver.encode(request))
    const answer = await this.#exchange(twin, encoded, pipeline)
    if (answer.at(-2) === 's' && direct.status === 'T') {
      await this.#exchange(twin, [{ messages: [fetchRows(0), wire.SYNC], parses: [] }], pipeline.slice(-1))
    }
  }

  /** Resolves to the answer on which both agree. */
  async #exchange(twin: Twin, requests: readonly Encoded[], pipeline: readonly Request[]): Promise<string[]> {
    if (twin.direct.server.socket.destroyed) return []
    const texts = pipeline.flatMap(({ statements }) => statements.map(({ text }) => text))
    const wasInTransaction = twin.direct.status === 'T'
    const proxied = await this.#sendToSide(twin, 'proxied', requests, texts.includes(ENDLESS.text))
    const sent = this.#stage.tap.take()
    this.sent.push(...sent)
    if (twin.isSurvivor && proxied.at(-1) === CLOSED) {
      this.#seen.count(LIMITS.restart)
      await twin.direct.close()
      return []
    }
    if (sent.some(({ isFailed }) => isFailed)) {
      this.#seen.count('failed statements of the proxy')
      if (proxied.includes('E ERROR 57014')) return this.#failAlike(twin, proxied)
      if (sent.some(isFailedBegin)) return this.#closeAlike(twin, proxied)
    }
    const before = twin.isSurvivor && proxied.some(isError) ? await this.#stage.stored('oracle') : undefined
    const direct = await this.#sendToSide(twin, 'direct', requests, texts.includes(ENDLESS.text))
    if (before !== undefined && !isSame(direct, proxied)) return this.#part(before, texts)
    this.#compare(twin, direct, proxied, texts)
    twin.driver.learn(requests, direct)
    if (texts.length > 0) twin.hasOnlyBegun = /^C (BEGIN|START)/.test(direct.at(-2) ?? '')
    if (!direct.some(isError)) this.#count(pipeline, sent, wasInTransaction, twin.isSurvivor)
    return direct
  }

  async #sendToSide(twin: Twin, side: 'direct' | 'proxied', requests: readonly Encoded[], isEndless: boolean): Promise<string[]> {
    let isOver = false
    const messages = requests.flatMap(({ messages }) => messages)
    const answer = twin[side].exchange(messages, requests.length).finally(() => (isOver = true))
    if (isEndless) await this.#stage.untilAsleep(side, () => isOver)
    if (isEndless && !isOver) await twin[side].server.cancel()
    return answer
  }

  /** The client has seen the error of the proxy's own statement. All must be as if its own statement had been cancelled. */
  async #failAlike({ direct }: Twin, proxied: readonly string[]): Promise<string[]> {
    const expected = ['E ERROR 57014', (await direct.exchange([wire.query(FAILING)])).at(-1)!]
    const ends = proxied.filter(line => /^[CEZc]/.test(line))
    if (!isSame(ends, expected)) throw new Difference('the answer to a cancelled statement', expected, proxied)
    return []
  }

  /** The BEGIN had been sent in the background, so the client cannot get its error. It must not go on without its transaction. */
  async #closeAlike(twin: Twin, proxied: readonly string[]): Promise<string[]> {
    const lines = [...proxied, ...(await twin.proxied.exchange([], Number.POSITIVE_INFINITY))]
    if (lines.at(-1) !== CLOSED) throw new Difference('the answer after a failed BEGIN', [CLOSED], lines)

    this.#seen.count(LIMITS.failedBegin)
    await twin.direct.close()
    return []
  }

  /** A survivor's request was refused, so it must have stored nothing. Only a COMMIT before the error may have. */
  async #part(before: readonly string[], texts: readonly string[]): Promise<never> {
    this.#seen.count(LIMITS.restart)
    if (!texts.slice(0, -1).some(text => text.startsWith('commit'))) await this.compareStored(before)
    throw new Parted()
  }

  #compare(twin: Twin, direct: readonly string[], proxied: readonly string[], texts: readonly string[]): void {
    if (direct[0] === 'E ERROR 08P01' && isSame(direct.with(0, 'E ERROR 0A000'), proxied)) this.#seen.count(LIMITS.twoErrors)
    else if (!isSame(direct, proxied)) {
      if (!isSame(withoutEndedSettings(direct, texts), withoutEndedSettings(proxied, texts))) {
        const describeAnswer = (lines: readonly string[], { lastError }: Connection) =>
          lines.some(isError) ? [...lines, `(${lastError})`] : lines
        throw new Difference('the answer', describeAnswer(direct, twin.direct), describeAnswer(proxied, twin.proxied))
      }
      this.#seen.count(LIMITS.endedSetting)
    }
    const reported = ({ server }: Connection) => REPORTED.map(name => `${name}=${server.parameters.get(name)}`)
    if (direct.some(line => line[0] === 'D') && !isSame(reported(twin.direct), reported(twin.proxied))) {
      throw new Difference('ParameterStatus', reported(twin.direct), reported(twin.proxied))
    }
  }

  /** Counts each read where it ran last. */
  #count(pipeline: readonly Request[], sent: readonly Sent[], isInTransaction: boolean, isSurvivor: boolean): void {
    for (const { form, statements } of pipeline) {
      for (const statement of statements) {
        this.#seen.count(isSurvivor ? 'statements after a restart' : 'statements')
        if (!/^select (?!set_config)/.test(statement.text)) continue
        const node = sent.findLast(({ text, isRun }) => isRun && text.includes(textOf(form, statement)))?.node
        this.#seen.count(node !== 'primary' ? 'reads on the replica' : 'reads on the primary')
        if (node === 'primary') continue
        if (node === 'replica-2') this.#seen.count('reads on the second replica')
        if (isInTransaction) this.#seen.count('reads on the replica in a transaction')
        if (TENANT_READS.includes(statement)) this.#seen.count("reads on the replica of a tenant's rows")
      }
    }
  }
}

function isFailedBegin({ node, text, isFailed }: Sent): boolean {
  return isFailed === true && node === 'primary' && /^(begin|start)\b.*;select$/is.test(text)
}
