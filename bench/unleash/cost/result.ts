/** The samples of `unleash-cost`, as stored in docs/data/unleash-cost.json, and their summary. */
import { median, spread } from '../../measure.mjs'
import { isSaturated } from '../../saturation.mjs'
import { REQUESTS_PER_DECK } from '../mix.js'
import { type Mode, PLAIN, type ReadCounts } from '../modes.js'
import { labelOf } from '../result.js'

/** Two processes of one build and mode can differ by tens of percent, so fewer than this many give no figure worth quoting. */
export const MIN_PROCESSES = 3

/** One turn of one process. All processes of a round get the same requests. */
export interface Sample {
  /** CPU times in milliseconds. `appCpu` is that of all threads, and `primaryCpu` that of this process's connections. */
  readonly appCpu: number
  readonly mainThreadCpu: number
  readonly primaryCpu: number
  /** The machine's utilisation, from 0 to 1. */
  readonly busy: number
  readonly reads: ReadCounts
  /** The latency of each GET of a browser, and of each request that changes a flag. */
  readonly readsMs: readonly number[]
  readonly writesMs: readonly number[]
  readonly missed: number
  readonly errors: readonly string[]
}

/** What distinguishes the rows. */
export interface RowName {
  readonly mode: Mode
  /** The version of the build given with `--baseline`. Absent for this checkout. */
  readonly baseline?: string | undefined
  /** Marks the second unchanged application. Its difference from the first is noise. */
  readonly isControl?: boolean | undefined
}

/** The turns of one process. Each round has one new process per row. */
export interface Series extends RowName {
  readonly round: number
  readonly peakMb: number
  readonly samples: readonly Sample[]
}

export interface Result {
  readonly machine: { readonly cores: number }
  readonly unleash: string
  readonly rate: number
  /** The number of processes per row. */
  readonly processes: number
  readonly warmUp: number
  readonly series: readonly Series[]
}

/** Over all processes of a row. */
export type Figure = Readonly<Record<'median' | 'min' | 'max', number>>

export interface Row {
  readonly label: string
  /** Relative to the reference. */
  readonly appCpu: Figure
  readonly mainThreadCpu: Figure
  readonly primaryCpu: Figure
  /** CPU per request, in milliseconds. The application's is that of all its threads. */
  readonly primaryMs: Figure
  readonly appMs: Figure
  /** The same, as differences from the reference. */
  readonly primarySavesMs: Figure
  readonly appPaysMs: Figure
  readonly readsOnPrimary: Figure
  /** Of each process's median. `null` on a saturated machine. */
  readonly readMs: Figure | null
  readonly writeMs: Figure | null
  readonly peakMb: Figure
  readonly missed: number
  readonly errors: number
}

type Samples = readonly Sample[]
type Cpu = 'appCpu' | 'mainThreadCpu' | 'primaryCpu'

export const sum = (samples: Samples, of: (sample: Sample) => number): number =>
  samples.reduce((total, sample) => total + of(sample), 0)

export const rowLabel = (name: RowName): string => (name.isControl ? `${name.mode} (control)` : labelOf(name))

/** Compares each process with that of the row `reference` in its own round, because the machine's speed drifts between rounds. */
export function rowsOf(series: readonly Series[], reference: Mode = PLAIN): Row[] {
  const processesOf = (label: string) => series.filter(each => rowLabel(each) === label)
  return [...new Set(series.map(rowLabel))].map(label => rowOf(label, processesOf(label), processesOf(reference)))
}

function rowOf(label: string, processes: readonly Series[], references: readonly Series[]): Row {
  const referenceIn = (round: number) => references.find(each => each.round === round)!.samples
  const figure = (of: (own: Samples, reference: Samples) => number): Figure =>
    spread(processes.map(({ samples, round }) => of(samples, referenceIn(round))))

  const relative = (cpu: Cpu) => figure((own, reference) => perRequest(own, cpu) / perRequest(reference, cpu))
  const latency = (key: 'readsMs' | 'writesMs') =>
    processes.some(({ samples }) => isSaturated(samples)) ? null : figure(own => median(own.flatMap(sample => sample[key])))
  const all = processes.flatMap(({ samples }) => samples)

  return {
    label,
    appCpu: relative('appCpu'),
    mainThreadCpu: relative('mainThreadCpu'),
    primaryCpu: relative('primaryCpu'),
    primaryMs: figure(own => perRequest(own, 'primaryCpu')),
    appMs: figure(own => perRequest(own, 'appCpu')),
    primarySavesMs: figure((own, reference) => perRequest(reference, 'primaryCpu') - perRequest(own, 'primaryCpu')),
    appPaysMs: figure((own, reference) => perRequest(own, 'appCpu') - perRequest(reference, 'appCpu')),
    readsOnPrimary: figure(shareOnPrimary),
    readMs: latency('readsMs'),
    writeMs: latency('writesMs'),
    peakMb: spread(processes.map(({ peakMb }) => peakMb)),
    missed: sum(all, sample => sample.missed),
    errors: sum(all, sample => sample.errors.length),
  }
}

/** A mean and not a median, which would leave out the few turns with a full garbage collection. */
function perRequest(samples: Samples, cpu: Cpu): number {
  return sum(samples, sample => sample[cpu]) / (samples.length * REQUESTS_PER_DECK)
}

/** The unchanged application counts no reads. */
function shareOnPrimary(samples: Samples): number {
  const total = sum(samples, ({ reads }) => reads.total)
  return total === 0 ? 1 : 1 - sum(samples, ({ reads }) => reads.onReplica) / total
}
