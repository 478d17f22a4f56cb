/** Draws what a row of checked-out clients say: see `library-target.ts`. */
import type { TidemarkConfig } from '../../../src/engines/postgres/index.js'
import { Random } from '../../random.js'
import type { OperatorStep } from './scenario.js'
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
} from './statements.js'

/** The fuzzer counts the replica's reads that follow a statement with a `mark`. */
type Marked = Statement & { readonly mark?: 'a set-up' | 'a plain BEGIN' | 'READ ONLY' }

export type ClientStep =
  | ({ readonly kind: 'send' } & Marked)
  | { readonly kind: 'release' }
  | Extract<OperatorStep, { kind: 'replay' }>

export interface LibraryScenario {
  readonly options: Pick<TidemarkConfig, 'deferBegin' | 'useReplicas' | 'waitForCatalog' | 'guarantee' | 'pool'>
  readonly steps: readonly ClientStep[]
}

const CLIENTS = 25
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
const CONTROL = [
  'set transaction read write',
  'rollback and chain',
  'declare c cursor for select * from items order by id',
  'fetch c',
]

export function drawClients(seed: number): LibraryScenario {
  const random = new Random(seed)
  const options = {
    deferBegin: random.chance(0.85),
    useReplicas: random.chance(0.85),
    waitForCatalog: random.chance(0.7),
    guarantee: random.pick(['read-your-writes', 'read-your-writes', 'monotonic-reads', 'latest'] as const),
    pool: { max: random.whole(1, 2) },
  }
  const steps = Array.from({ length: CLIENTS }, () => drawClient(random)).flat()
  return { options, steps }
}

function drawClient(random: Random): ClientStep[] {
  const setUp = upTo(random, 3, (): Marked[] => [
    { ...(random.chance(0.3) ? { text: random.pick(SET_UPS) } : drawSet(random, random.pick(CARRIED), false)), mark: 'a set-up' },
  ])
  const work = upTo(random, 5, () => (random.chance(0.6) ? drawTransaction(random) : [drawStatement(random, false)]))
  const steps = [...setUp, ...work].map((statement): ClientStep => ({ kind: 'send', ...statement }))
  const state = random.pick(['prompt', 'prompt', 'prompt', 'late', 'paused'] as const)
  if (random.chance(0.3)) steps.splice(random.whole(0, steps.length), 0, { kind: 'replay', state })
  return [...steps, { kind: 'release' }]
}

function drawTransaction(random: Random): Marked[] {
  const control = () => (random.chance(0.7) ? random.pick(IN_TRANSACTION) : { text: random.pick(CONTROL) })
  const statements: Marked[] = [
    { ...random.pick(BEGINS), mark: 'a plain BEGIN' },
    ...(random.chance(0.2) ? [{ text: 'set transaction read only' }] : []),
    ...upTo(random, 7, () => [random.chance(0.25) ? control() : drawStatement(random, true)]),
    { text: random.chance(0.8) ? 'commit' : 'rollback' },
  ]
  return statements.map(each => (each.text.endsWith('read only') ? { ...each, mark: 'READ ONLY' } : each))
}

function drawStatement(random: Random, inTransaction: boolean): Statement {
  const id = random.whole(10, 99)
  if (random.chance(0.1)) return drawWrite(random, 0, id)
  if (random.chance(0.04)) return drawCode(random, id)
  if (random.chance(0.15)) return drawSet(random, random.pick(SETTINGS), inTransaction && random.chance(0.85))
  return random.chance(0.5) ? { text: random.pick(SHOWING) } : random.pick([...TENANT_READS, ...PARAMETER_READS, ...OTHER_READS])
}

function upTo<T>(random: Random, most: number, draw: () => readonly T[]): T[] {
  return Array.from({ length: random.whole(0, most) }, draw).flat()
}
