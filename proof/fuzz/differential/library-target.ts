/**
 * Checked-out clients of the library, with `deferBegin`, beside direct connections to the oracle. Each client begins with a
 * library's set-up. All belong to one session, so every answer is determined, however far the replica is behind.
 */
import fc from 'fast-check'
import pg from 'pg'
import { MissingPeerError } from '../../../src/core/support/errors.js'
import { type Tidemark, tidemark } from '../../../src/engines/postgres/index.js'
import { shrink } from '../../sim/shrink.js'
import { type Finding, Tally, type Target } from '../target.js'
import { PATIENCE_MS } from './connection.js'
import { type ClientStep, drawClients, type LibraryScenario } from './draw-clients.js'
import { LIMITS } from './limits.js'
import { asApp, Stage } from './stage.js'
import type { Statement } from './statements.js'

const SHRINKING_MS = 60_000
const AS_TEXT = { getTypeParser: () => (text: string) => text } as unknown as pg.CustomTypesConfig

/** A case is the seed of a scenario. `undefined` without PostgreSQL. */
export async function openLibraryTarget(): Promise<Target<number> | undefined> {
  const stage = await Stage.open().catch(error => {
    if (!(error instanceof MissingPeerError)) throw error
  })
  if (stage === undefined) return undefined
  const seen = new Tally()
  return {
    name: 'differential-library',
    seen,
    turns: 5,
    deadlineMs: 600_000,
    cases: fc.noShrink(fc.noBias(fc.nat())),
    check: seed => playClients(stage, drawClients(seed), seen),
    reduce: seed => reduce(stage, drawClients(seed)),
    close: () => stage.close(),
  }
}

async function reduce(stage: Stage, { options, steps }: LibraryScenario): Promise<Finding | undefined> {
  const endsAt = performance.now() + SHRINKING_MS
  let best: Finding | undefined
  const fails = async (fewer: readonly ClientStep[]) => {
    const finding = await playClients(stage, { options, steps: fewer }, new Tally())
    best = finding ?? best
    return finding !== undefined
  }
  await shrink(steps, fails, { stop: () => performance.now() > endsAt })
  return best
}

/** Resolves to the first difference, if any. */
export async function playClients(stage: Stage, { options, steps }: LibraryScenario, seen: Tally): Promise<Finding | undefined> {
  await stage.reset()
  const patience = { pollTimeoutMs: PATIENCE_MS, connectTimeoutMs: PATIENCE_MS }
  const nodes = stage.urls.map(asApp)
  const { username, password } = new URL(stage.urls[0]!)
  const monitor = { user: username, ...(password !== '' && { password }) }
  const db = await tidemark({
    nodes,
    monitor,
    secret: 'only for the fuzzer, and long',
    logger: { warn() {} },
    ...patience,
    ...options,
  })
  const pair = new ClientPair(db, stage.oracleUrl, seen)
  const found = (count: number, [direct, routed]: readonly string[]): Finding | undefined => {
    if (direct === routed) return undefined
    const played = steps.slice(0, count).map(step => `  ${JSON.stringify(step)}`)
    const lines = [`an answer differs with ${JSON.stringify(options)}, after:`, ...played.slice(-40)]
    return {
      kind: 'accepted',
      message: [...lines, `direct:  ${direct!.slice(0, 500)}`, `library: ${routed!.slice(0, 500)}`].join('\n'),
    }
  }
  try {
    for (const [at, step] of steps.entries()) {
      if (step.kind === 'release') await pair.release()
      else if (step.kind === 'replay') await stage.operate(step)
      else {
        const finding = found(at + 1, await pair.send(step))
        if (finding !== undefined) return finding
      }
    }
    return found(steps.length, [String(await stage.stored('oracle')), String(await stage.stored('primary'))])
  } finally {
    await pair.release()
    await db.close()
    stage.tap.take()
  }
}

/** A checked-out client, and a new connection to the oracle. So whatever an earlier client has left is a difference. */
class ClientPair {
  readonly #session: ReturnType<Tidemark['session']>
  readonly #oracleUrl: string
  readonly #seen: Tally
  #open: { readonly direct: pg.Client; readonly routed: pg.PoolClient; readonly after: Set<string> } | undefined

  constructor(db: Tidemark, oracleUrl: string, seen: Tally) {
    this.#session = db.session()
    this.#oracleUrl = oracleUrl
    this.#seen = seen
  }

  /** Resolves to the oracle's answer and the library's. */
  async send(step: Extract<ClientStep, { kind: 'send' }>): Promise<readonly string[]> {
    if (this.#open === undefined) {
      this.#open = { direct: new pg.Client(this.#oracleUrl), routed: await this.#session.pool.connect(), after: new Set() }
      await this.#open.direct.connect()
    }
    const { direct, routed, after } = this.#open
    const before = this.#session.lastOutcome
    const answers = await Promise.all([answerOf(direct, step), answerOf(routed, step)])
    const outcome = this.#session.lastOutcome
    this.#seen.count('statements')
    if (outcome !== before && outcome?.reason === undefined)
      for (const mark of after) this.#seen.count(`reads on the replica after ${mark}`)
    if (after.has('READ ONLY') && answers[1] === 'error TIDEMARK_NEEDS_PRIMARY') {
      this.#seen.count(LIMITS.pinnedReadOnly)
      await this.release()
      return []
    }
    if (step.mark === 'READ ONLY') after.delete('a plain BEGIN')
    if (step.mark !== undefined) after.add(step.mark)
    if (/^(commit|rollback)$/.test(step.text)) for (const mark of ['a plain BEGIN', 'READ ONLY']) after.delete(mark)
    return answers
  }

  async release(): Promise<void> {
    this.#open?.routed.release()
    await this.#open?.direct.end()
    this.#open = undefined
  }
}

/** A custom setting that was never made is null on a new connection, and empty on a used one. */
async function answerOf(client: pg.ClientBase, { text, values = [] }: Statement): Promise<string> {
  try {
    const results = [await client.query({ text, values: [...values], types: AS_TEXT, rowMode: 'array' })].flat()
    const shown = results.map(({ command, rowCount, fields, rows }) => {
      const cells = rows.map(row => row.map((value, at) => (fields[at]!.name === 'custom' ? value || null : value)))
      return [command, rowCount, fields.map(({ name }) => name), cells]
    })
    return JSON.stringify([shown, client.getTransactionStatus()])
  } catch (error) {
    return `error ${(error as pg.DatabaseError).code ?? error}`
  }
}
