/** Draws what a row of checked-out clients say: see `play-clients.ts`. */
import type { TidemarkConfig } from '../../../src/engines/postgres/index.ts'
import { BARE, breaksCursors, type Environment } from '../../environments/environments.ts'
import { Random } from '../../random.ts'
import type { OperatorStep } from './scenario.ts'
import {
  BEGINS,
  drawCode,
  drawSet,
  drawWrite,
  IN_TRANSACTION,
  OTHER_READS,
  OTHER_SETTINGS,
  PARAMETER_READS,
  ROLE,
  type Statement,
  TENANT_READS,
  TENANT_SETTINGS,
} from './statements.ts'

/** How a statement is passed to `query()`. Tracers treat each form differently. */
type Form = 'object' | 'text' | 'named' | 'cursor'

export type ClientStatement = Statement & { readonly form?: Form }

/** The fuzzer counts the replica's reads that follow a statement with a `mark`. */
type Marked = ClientStatement & { readonly mark?: 'a set-up' | 'a plain BEGIN' | 'READ ONLY' }

/** A new client queues all statements at once. The primary's pool has room, is full for a moment, or is full until a timeout. */
export interface QueueStep {
  readonly kind: 'queue'
  readonly statements: readonly ClientStatement[]
  readonly pool: 'free' | 'full' | 'timeout'
}

/** The checked-out client sends a statement that cannot succeed, and cancels it: at once, or `afterMs` later. */
export interface CancelStep extends ClientStatement {
  readonly kind: 'cancel'
  readonly afterMs?: number | undefined
}

export type ClientStep =
  | CancelStep
  | QueueStep
  | ({ readonly kind: 'send' } & Marked)
  | { readonly kind: 'query'; readonly statements: readonly ClientStatement[] }
  | { readonly kind: 'release' }
  | Extract<OperatorStep, { kind: 'replay' }>

export interface LibraryScenario {
  readonly options: Pick<TidemarkConfig, 'deferBegin' | 'useReplicas' | 'waitForCatalog' | 'guarantee' | 'pool'>
  readonly steps: readonly ClientStep[]
}

interface Draw {
  readonly random: Random
  /** Behind a pooler in transaction mode, session state is a matter of chance with any pool, so clients leave none. */
  readonly keepsState: boolean
  readonly hasCursors: boolean
}

const CLIENTS = 25
const QUEUES = 6
/** These need a connection to the primary, whatever the options. */
const CONNECTING = ['begin isolation level serializable', 'set role reader', "select become('ann', false)"]
const CARRIED = OTHER_SETTINGS.filter(([name]) => /^(TimeZone|\w+Style|extra_float_digits|bytea_output)$/.test(name))
/** Without the extension's setting: it is loaded on a used connection, and not on a new one. */
const SETTINGS = [...TENANT_SETTINGS, ROLE, ...OTHER_SETTINGS.filter(([name]) => !name.includes('.'))]
const SET_UPS = [
  "set client_min_messages to warning; set time zone interval '+05:30' hour to minute",
  'set datestyle = dmy',
  "set statement_timeout = '5min'",
  "set time zone 'Nowhere'",
]
const SHOWING = [
  ...CARRIED.map(([, , text]) => text!),
  'select * from items order by id',
  'select 1; select * from items order by id',
]
/** Sent in one text with the BEGIN. */
const WITH_BEGIN = ["set local app.tenant = 'ann'", "set local time zone 'Asia/Tokyo'", 'select count(*) from items']
const CONTROL = [
  'set transaction read write',
  'rollback and chain',
  'declare c cursor for select * from items order by id',
  'fetch c',
]

const READS = [...TENANT_READS, ...PARAMETER_READS, ...OTHER_READS]
/** The settings that PgBouncer restores for a client in each of its transactions. */
const TRACKED = OTHER_SETTINGS.filter(([name]) => /^(TimeZone|DateStyle|standard_conforming_strings)$/.test(name))
/** The setup and the code that leave no other setting behind. */
const STATELESS = /^set (datestyle|time zone)|^insert into (stamps|calls)|travel\(\)|become\(\$1, true\)/
/** `pool.query()` refuses these. */
const ONLY_SETS = /^(set |select set_config\()/
/** A prepared statement keeps the meaning that its literals had on the connection's first use. */
const PREPARABLE = /^(select|insert|update) [^';]*$/

/** Without an environment, the size of the pool, the dry run, queued statements and cancellations are drawn, too. */
export function drawClients(seed: number, environment?: Environment): LibraryScenario {
  const random = new Random(seed)
  const options = {
    deferBegin: random.chance(environment === undefined ? 0.85 : 0.5),
    useReplicas: environment === undefined ? random.chance(0.85) : environment.replicas !== 'dry run',
    waitForCatalog: random.chance(0.7),
    guarantee: random.pick(['read-your-writes', 'read-your-writes', 'monotonic-reads', 'latest', 'commit-wait'] as const),
    pool: { max: environment?.poolSize ?? random.whole(1, 2) },
  }

  const draw = { random, keepsState: environment?.pooler !== 'transaction', hasCursors: !breaksCursors(environment ?? BARE) }
  const steps = Array.from({ length: CLIENTS }, () => [...drawClient(draw), ...drawPoolQueries(draw)]).flat()
  if (environment !== undefined) return { options, steps }

  const queues = Array.from({ length: QUEUES }, () => drawQueue(draw))
  const withCancels = steps.flatMap(step => (step.kind === 'send' && random.chance(0.05) ? [step, drawCancel(random)] : [step]))
  return { options, steps: [...withCancels, ...queues] }
}

/** A new name makes the statement wait for the catalog. The others are cancelled during a move, or on either server. */
function drawCancel(random: Random): CancelStep {
  const text = random.pick([
    `insert into unknown_${random.whole(0, 1_000_000)} values (1)`,
    "insert into public.stamps select 1, 'ann' from pg_sleep(600)",
    'select pg_sleep(600) from public.one',
    'select count(*) from public.one, generate_series(1, 9999) a, generate_series(1, 9999) b, generate_series(1, 9999) c',
  ])
  const afterMs = random.chance(0.5) ? undefined : random.whole(0, 10)
  return { kind: 'cancel', text, afterMs, form: random.pick(['text', 'object', 'cursor'] as const) }
}

function drawQueue(draw: Draw): QueueStep {
  const { random } = draw
  const pool = random.pick(['free', 'full', 'timeout'] as const)
  const first = pool === 'timeout' ? [{ text: random.pick(CONNECTING) }] : upTo(random, 2, () => [drawSetUp(draw)])
  const statements: Marked[] = [...first, drawStatement(draw, false), ...drawTransaction(draw), drawRead(random)]

  // A queue cannot stop where a read-only transaction meets its stated limit.
  if (statements.some(({ mark }) => mark === 'READ ONLY')) return drawQueue(draw)
  return { kind: 'queue', pool, statements: statements.map(each => ({ ...each, form: drawForm(draw, each) })) }
}

function drawClient(draw: Draw): ClientStep[] {
  const { random } = draw
  const setUp = upTo(random, 3, (): Marked[] => [{ ...drawSetUp(draw), mark: 'a set-up' }])
  const work = upTo(random, 5, () => (random.chance(0.6) ? drawTransaction(draw) : [drawStatement(draw, false)]))
  const steps = [...setUp, ...work].map((statement): ClientStep => {
    const isCursor = draw.hasCursors && PARAMETER_READS.includes(statement) && random.chance(0.3)
    return { kind: 'send', ...statement, form: isCursor ? 'cursor' : drawForm(draw, statement) }
  })

  const state = random.pick(['prompt', 'prompt', 'prompt', 'late', 'paused'] as const)
  if (random.chance(0.3)) steps.splice(random.whole(0, steps.length), 0, { kind: 'replay', state })
  return [...steps, { kind: 'release' }]
}

/** Only reads run concurrently, because the order of anything else would decide the answers. */
function drawPoolQueries(draw: Draw): ClientStep[] {
  const { random } = draw
  return upTo(random, 1, (): ClientStep[] => {
    const reads = () => Array.from({ length: random.whole(2, 4) }, () => drawRead(random))
    const statements = random.chance(0.3) ? reads() : [drawStatement(draw, false)]
    const formed = statements.map(each => ({ ...each, form: drawForm(draw, each) }))
    return formed.some(({ text }) => ONLY_SETS.test(text)) ? [] : [{ kind: 'query', statements: formed }]
  })
}

function drawForm({ random, keepsState }: Draw, { text }: Statement): Form {
  const isNamed = keepsState && PREPARABLE.test(text) && random.chance(0.4)
  return isNamed ? 'named' : random.pick(['text', 'object'] as const)
}

function drawSetUp({ random, keepsState }: Draw): Statement {
  if (random.chance(0.3)) return { text: random.pick(SET_UPS.filter(text => keepsState || STATELESS.test(text))) }
  return keepsState ? drawSet(random, random.pick(CARRIED), false) : drawTrackedSet(random)
}

function drawTrackedSet(random: Random): Statement {
  const statement = drawSet(random, random.pick(TRACKED), false)
  return statement.text.includes("'app.") ? drawTrackedSet(random) : statement
}

function drawTransaction(draw: Draw): Marked[] {
  const { random } = draw
  const control = () => (random.chance(0.7) ? random.pick(IN_TRANSACTION) : { text: random.pick(CONTROL) })
  const begin = random.pick(BEGINS).text + (random.chance(0.15) ? `; ${random.pick(WITH_BEGIN)}` : '')
  const statements: Marked[] = [
    { text: begin, mark: 'a plain BEGIN' },
    ...(random.chance(0.2) ? [{ text: 'set transaction read only' }] : []),
    ...upTo(random, 7, () => [random.chance(0.25) ? control() : drawStatement(draw, true)]),
    { text: random.chance(0.8) ? 'commit' : 'rollback' },
  ]
  return statements.map(each => (each.text.includes('read only') ? { ...each, mark: 'READ ONLY' } : each))
}

function drawStatement({ random, keepsState }: Draw, inTransaction: boolean): Statement {
  const id = random.whole(10, 99)
  if (random.chance(0.1)) return drawWrite(random, 0, id)

  if (random.chance(0.06)) {
    const code = drawCode(random, id)
    if (keepsState || STATELESS.test(code.text)) return code
  }

  if (random.chance(0.15)) {
    const isLocal = inTransaction && random.chance(0.85)
    return keepsState || isLocal ? drawSet(random, random.pick(SETTINGS), isLocal) : drawTrackedSet(random)
  }

  return drawRead(random)
}

function drawRead(random: Random): Statement {
  return random.chance(0.5) ? { text: random.pick(SHOWING) } : random.pick(READS)
}

function upTo<T>(random: Random, most: number, draw: () => readonly T[]): T[] {
  return Array.from({ length: random.whole(0, most) }, draw).flat()
}
