/**
 * Draws a scenario from a seed. Each scenario uses only some features, few settings and few reads (Groce et al., "Swarm
 * Testing", 2012). With everything at once, a statement would seldom run twice, and nearly every client would be pinned to the primary.
 */
import { Random } from '../../random.ts'
import type { Form, OperatorStep, Request, Scenario, Step, Trip } from './scenario.ts'
import { CODE_MIGRATIONS, COLUMN_MIGRATIONS, loginTrigger } from './schema.ts'
import * as sql from './statements.ts'

const STEPS = 70
const PREPARED_FORMS: readonly Form[] = ['named', 'binary', 'described']
const FORMS: readonly Form[] = ['simple', 'unnamed', 'limited', ...PREPARED_FORMS]
/** The share of scenarios with each feature. */
const FEATURES = {
  transactions: 0.7,
  sets: 0.6,
  code: 0.3,
  writes: 0.6,
  resets: 0.2,
  pipelines: 0.35,
  cancels: 0.2,
  failures: 0.3,
  columns: 0.4,
  definitions: 0.12,
  roles: 0.3,
  logins: 0.2,
  reloads: 0.15,
  restarts: 0.2,
  lag: 0.4,
}
type Feature = keyof typeof FEATURES
/** Features that meet too seldom by chance. A scenario with a theme is short, and has its features three times as often. */
const THEMES: readonly (readonly Feature[])[] = [
  ['logins', 'restarts'],
  ['roles', 'restarts', 'resets'],
  ['reloads', 'restarts', 'sets'],
  ['columns', 'restarts', 'writes'],
  ['columns', 'lag'],
  ['transactions', 'sets', 'writes'],
  ['transactions', 'sets', 'failures'],
  ['transactions', 'code'],
]

export function drawScenario(seed: number): Scenario {
  const random = new Random(seed)
  const waitForCatalog = random.chance(0.7)
  const steps = new Author(random, seed % 2 === 0).steps()
  return { options: { waitForCatalog, guarantee: random.chance(0.2) ? 'commit-wait' : 'latest' }, steps }
}

class Author {
  readonly #random: Random
  readonly #features: ReadonlySet<string>
  readonly #forms: readonly Form[]
  readonly #reads: readonly sql.Statement[]
  readonly #settings: readonly sql.Setting[]
  readonly #pace: number
  /** Whether clients also prepare statements that they run once. */
  readonly #hasTrips: boolean
  #lastId = 100

  constructor(random: Random, hasTrips: boolean) {
    const some = <T>(items: readonly T[], least: number, most: number) =>
      random.shuffled(items).slice(0, random.whole(least, most))
    this.#random = random
    this.#hasTrips = hasTrips
    const theme = random.chance(0.5) ? random.pick(THEMES) : undefined
    this.#features = new Set(theme ?? Object.entries(FEATURES).flatMap(([name, share]) => (random.chance(share) ? [name] : [])))
    this.#pace = theme === undefined ? 1 : 3
    this.#forms = some(random.chance(this.#has('columns') ? 0.7 : 0.3) ? PREPARED_FORMS : FORMS, 1, 3)
    this.#settings = [...some(sql.TENANT_SETTINGS, 1, 1), ...some(sql.OTHER_SETTINGS, 0, 3)]
    this.#reads = [
      ...some(sql.TENANT_READS, 1, 2),
      ...some(sql.PARAMETER_READS, this.#has('columns') ? 2 : 0, 2),
      ...this.#settings.flatMap(([, , text]) => (text === undefined ? [] : [{ text }])),
      ...some(sql.OTHER_READS, 0, 1),
    ]
  }

  /** Interleaves the episodes of two clients and the operator's steps. */
  steps(): Step[] {
    const random = this.#random
    const steps: Step[] = this.#has('logins') ? [this.#loginTrigger()] : []
    const planned: Step[][] = [0, 1].map(client => [this.#connect(client)])
    if (this.#has('columns') && this.#pace > 1) {
      // Otherwise the replica would nearly always get a statement before the migration does.
      steps.push(...planned[0]!.splice(0))
      for (const form of this.#forms) steps.push({ kind: 'prepare', client: 0, request: { form, statements: this.#reads } })
      steps.push({ kind: 'migrate', sql: random.pick(COLUMN_MIGRATIONS.filter(text => text.includes('price'))) })
    }
    while (steps.length < STEPS / Math.sqrt(this.#pace)) {
      const client = Number(random.chance(0.3))
      if (planned[client]!.length === 0) planned[client] = this.#episode(client)
      steps.push(planned[client]!.shift()!, ...this.#operate())
    }
    return steps
  }

  #has(feature: Feature): boolean {
    return this.#features.has(feature)
  }

  #now(feature: Feature, probability: number): boolean {
    return this.#has(feature) && this.#random.chance(Math.min(probability * this.#pace, 0.55))
  }

  #setting(): [name: string, value: string] {
    const [name, values] = this.#random.pick(this.#settings)
    return [name, this.#random.pick(values)]
  }

  #loginTrigger(): OperatorStep {
    return { kind: 'administer', sql: loginTrigger(...this.#setting()) }
  }

  #operate(): OperatorStep[] {
    const random = this.#random
    const [name, value] = this.#setting()
    if (this.#now('columns', 0.1)) return [{ kind: 'migrate', sql: random.pick(COLUMN_MIGRATIONS) }]
    if (this.#now('definitions', 0.04)) return [{ kind: 'migrate-code', sql: random.pick(CODE_MIGRATIONS) }]
    if (this.#now('roles', 0.08)) {
      const change = random.chance(0.8) ? `set ${name} = ${name === 'search_path' ? value : `'${value}'`}` : `reset ${name}`
      return [{ kind: 'administer', sql: `alter ${random.pick(['role app', 'role app', 'database postgres'])} ${change}` }]
    }
    if (this.#now('logins', 0.03)) return [this.#loginTrigger()]
    if (this.#now('reloads', 0.04)) return [{ kind: 'reload', on: random.pick(['primary', 'replica', 'both']), name, value }]
    if (this.#now('restarts', 0.025)) return [{ kind: 'restart', node: random.chance(0.8) ? 'primary' : 'replica-1' }]
    if (this.#now('lag', 0.08)) return [{ kind: 'replay', state: random.pick(['paused', 'late', 'prompt', 'prompt']) }]
    return []
  }

  #connect(client: number): Step {
    const [name, value] = this.#setting()
    const options = this.#random.chance(0.3) ? `-c ${name}=${value.replace(' ', '\\ ')}` : ''
    return { kind: 'connect', client, options, ...(this.#now('failures', 0.2) && { nth: this.#random.whole(1, 2) }) }
  }

  #episode(client: number): Step[] {
    const random = this.#random
    if (random.chance(0.07)) return [this.#connect(client)]
    if (this.#now('resets', 0.1)) return this.#send(client, [random.pick(sql.RESETS)])
    const body = (isLocal: boolean) => Array.from({ length: random.whole(1, 4) }, () => this.#statement(client, isLocal))
    if (!this.#now('transactions', 0.5)) return this.#send(client, body(false))
    const locals = Array.from({ length: this.#has('sets') ? random.whole(0, 2) : 0 }, () => this.#set(true))
    const end = { text: random.pick(['commit', 'commit', 'rollback']) }
    return this.#send(client, [random.pick(sql.BEGINS), ...locals, ...body(true), end])
  }

  #set(isLocal: boolean): sql.Statement {
    return sql.drawSet(this.#random, this.#random.chance(0.2) ? sql.ROLE : this.#random.pick(this.#settings), isLocal)
  }

  #statement(client: number, isInTransaction: boolean): sql.Statement {
    const random = this.#random
    if (this.#now('sets', 0.17)) return this.#set(random.chance(isInTransaction ? 0.7 : 0.1))
    if (this.#now('code', 0.12)) return sql.drawCode(random, ++this.#lastId)
    if (this.#now('writes', 0.2)) return sql.drawWrite(random, client, ++this.#lastId)
    return random.pick(isInTransaction && random.chance(0.06) ? sql.IN_TRANSACTION : this.#reads)
  }

  /** Prepares, runs and drops a read. A migration, the replica's loss or another statement may come before its Bind. */
  #trips(client: number, statement: sql.Statement): Step[] {
    const random = this.#random
    const name = random.pick(['', 'once_a', 'once_b'])
    const trip = (does: Trip['does']): Step => ({ kind: 'trip', client, does, name, statement })
    const steps = [trip(random.chance(0.5) ? 'parse' : 'describe')]
    if (random.chance(0.3)) steps.push({ kind: 'migrate', sql: random.pick(COLUMN_MIGRATIONS) })
    if (random.chance(0.04)) steps.push({ kind: 'restart', node: 'replica-1' })
    if (name !== '' && random.chance(0.25))
      steps.push({ kind: 'send', client, pipeline: [{ form: 'simple', statements: [this.#statement(client, false)] }] })
    steps.push(trip('bind'))
    if (name !== '' && random.chance(0.9)) steps.push(trip(random.chance(0.5) ? 'close' : 'deallocate'))
    return steps
  }

  /** Groups statements into requests, and requests into pipelines. */
  #send(client: number, statements: sql.Statement[]): Step[] {
    const random = this.#random
    const steps: Step[] = []
    const request = (length: number): Request => ({ form: random.pick(this.#forms), statements: statements.splice(0, length) })
    while (statements.length > 0) {
      if (this.#now('cancels', 0.05)) steps.push({ kind: 'cancel-idle', client })
      if (this.#now('cancels', 0.05)) steps.push({ kind: 'cancel-running', client, form: random.pick(this.#forms) })
      if (!/^(begin|start|commit|rollback)/.test(statements[0]!.text) && this.#now('failures', 0.25)) {
        steps.push({ kind: 'send-failing', client, request: request(1), nth: random.pick([1, 1, 1, 2, 2, 3]) })
        continue
      }
      if (this.#hasTrips && this.#reads.includes(statements[0]!) && random.chance(0.6)) {
        const read = statements.shift()!
        steps.push(...this.#trips(client, random.chance(0.4) ? random.pick(sql.PARAMETER_READS) : read))
        continue
      }
      const pipeline: Request[] = []
      do pipeline.push(request(this.#now('pipelines', 0.25) ? random.whole(2, 3) : 1))
      while (statements.length > 0 && this.#now('pipelines', 0.3))
      steps.push({ kind: 'send', client, pipeline })
    }
    return steps
  }
}
