/**
 * Plays clients of the library beside those of a plain pool on the oracle, in the same environment. Each client begins with a
 * library's setup. All belong to one session, so every answer is determined, however far the replica is behind.
 */
import { grantsFor } from '../../../src/engines/postgres/server/grants/grants.ts'
import { BARE, type Environment, nameOf } from '../../environments/environments.ts'
import { Network } from '../../environments/network.ts'
import { type Application, startApplication } from '../../environments/start-application.ts'
import { shrink } from '../../sim/shrink.ts'
import { type Finding, Tally } from '../target.ts'
import { type Answers, ClientPair } from './client-pair.ts'
import { PATIENCE_MS } from './connection.ts'
import type { CancelStep, ClientStep, LibraryScenario } from './draw-clients.ts'
import { LIMITS } from './limits.ts'
import { asApp, type Stage } from './stage.ts'

const SHRINKING_MS = 60_000
/** The application's user has the privileges that the manual gives it. In the bare environment, only the monitor's has any. */
const WITH_PRIVILEGES = grantsFor(['app'])
const WITHOUT_PRIVILEGES = 'drop schema if exists tidemark cascade'

/** The servers and the application on which a scenario is played. */
export interface Rig {
  readonly stage: Stage
  readonly environment: Environment
  readonly pair: ClientPair
}

/** In this process, with direct connections. */
export function bareRig(stage: Stage): Rig {
  return { stage, environment: BARE, pair: new ClientPair() }
}

export function startClientPair(environment: Environment): Promise<Application<ClientPair>> {
  return startApplication(environment, { module: 'proof/fuzz/differential/client-pair.ts', className: ClientPair.name })
}

/** Resolves to the first difference, if any. */
export async function playClients(rig: Rig, scenario: LibraryScenario, seen: Tally): Promise<Finding | undefined> {
  const { stage, environment, pair } = rig
  const network = new Network(environment, { app: 'app' })
  const player = new Player(rig, seen)
  await stage.reset(environment === BARE ? WITHOUT_PRIVILEGES : WITH_PRIVILEGES)

  try {
    await openPair(rig, network, scenario)
    for (const [at, step] of scenario.steps.entries()) {
      const answers = await player.play(step)
      if (answers !== undefined && answers.plain !== answers.library) {
        return findingOf(environment, { ...scenario, steps: scenario.steps.slice(0, at + 1) }, answers)
      }
    }

    const stored = { plain: String(await stage.stored('oracle')), library: String(await stage.stored('primary')) }
    return stored.plain === stored.library ? undefined : findingOf(environment, scenario, stored)
  } finally {
    await pair.close().finally(() => network.close())
    stage.tap.take()
  }
}

/** Resolves to the difference of the shortest part of the scenario that still has one. */
export async function reduceClients(rig: Rig, { options, steps }: LibraryScenario): Promise<Finding | undefined> {
  const endsAt = performance.now() + SHRINKING_MS
  let best: Finding | undefined
  const fails = async (fewer: readonly ClientStep[]) => {
    const finding = await playClients(rig, { options, steps: fewer }, new Tally())
    best = finding ?? best
    return finding !== undefined
  }
  await shrink(steps, fails, { stop: () => performance.now() > endsAt })
  return best
}

async function openPair({ stage, environment, pair }: Rig, network: Network, { options }: LibraryScenario): Promise<void> {
  const [primary, replica] = stage.urls as [string, string]
  const nodes = [await network.toServer(primary), await network.toReplica(replica)].map(asApp)
  const { username, password } = new URL(primary)
  const monitor = { user: username, ...(password !== '' && { password }) }

  // A pooler keeps a login waiting while its server is down, so a dead replica would take all of this time.
  const patience = environment.replicas === 'unusable' ? {} : { pollTimeoutMs: PATIENCE_MS, connectTimeoutMs: PATIENCE_MS }
  const config = {
    guarantee: 'read-your-writes' as const,
    nodes,
    monitor,
    secret: 'only for the fuzzer, and long',
    ...patience,
    ...options,
  }
  await pair.open(config, await network.toServer(stage.oracleUrl))
}

function findingOf(environment: Environment, { options, steps }: LibraryScenario, { plain, library }: Answers): Finding {
  const where = environment === BARE ? '' : ` in ${nameOf(environment)} / PostgreSQL ${environment.postgres}`
  const lines = [
    `an answer differs${where} with ${JSON.stringify(options)}, after:`,
    ...steps.slice(-40).map(step => `  ${JSON.stringify(step)}`),
    `plain:   ${plain.slice(0, 500)}`,
    `library: ${library.slice(0, 500)}`,
  ]
  return { kind: 'accepted', message: lines.join('\n') }
}

/** Plays single steps, and counts what they reach. */
class Player {
  readonly #rig: Rig
  readonly #seen: Tally
  /** The marks of the checked-out client's statements that still apply. */
  readonly #marks = new Set<string>()

  constructor(rig: Rig, seen: Tally) {
    this.#rig = rig
    this.#seen = seen
  }

  /** Resolves to the answers that must be equal, if the step has any. */
  async play(step: ClientStep): Promise<Answers | undefined> {
    if (step.kind === 'send') return this.#send(step)
    if (step.kind === 'cancel') return this.#cancel(step)
    if (step.kind === 'replay') {
      await this.#rig.stage.operate(step)
      return undefined
    }

    // In a pool of one, a query would wait for the checked-out client.
    await this.#release()
    if (step.kind === 'release') return undefined

    this.#seen.count('statements', step.statements.length)
    if (step.kind === 'query') return this.#rig.pair.query(step.statements)

    this.#seen.count(`queues (pool: ${step.pool})`)
    return this.#rig.pair.queue(step)
  }

  async #send(step: Extract<ClientStep, { kind: 'send' }>): Promise<Answers | undefined> {
    const marks = this.#marks
    const answers = await this.#rig.pair.send(step)

    this.#seen.count('statements')
    if (answers.isFromReplica) for (const mark of marks) this.#seen.count(`reads on the replica after ${mark}`)

    if (await this.#leavesAtLimit(answers)) return undefined

    if (step.mark === 'READ ONLY') marks.delete('a plain BEGIN')
    if (step.mark !== undefined) marks.add(step.mark)
    if (/^(commit|rollback)$/.test(step.text)) for (const mark of ['a plain BEGIN', 'READ ONLY']) marks.delete(mark)
    return answers
  }

  async #cancel(step: CancelStep): Promise<Answers | undefined> {
    const answers = await this.#rig.pair.cancel(step)

    this.#seen.count(this.#marks.has('a plain BEGIN') ? 'cancellations after a plain BEGIN' : 'other cancellations')
    return (await this.#leavesAtLimit(answers)) ? undefined : answers
  }

  /** Releases the client if its read-only transaction has met its stated limit, because the two sides differ from then on. */
  async #leavesAtLimit({ library }: Answers): Promise<boolean> {
    if (!this.#marks.has('READ ONLY') || library !== 'error TIDEMARK_NEEDS_PRIMARY') return false

    this.#seen.count(LIMITS.pinnedReadOnly)
    await this.#release()
    return true
  }

  #release(): Promise<void> {
    this.#marks.clear()
    return this.#rig.pair.release()
  }
}
