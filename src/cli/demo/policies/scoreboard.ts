/** The policies' names, in JSON and in forms. Scripts read the JSON by position, so add a new one at the end. */
export const POLICY_NAMES = ['any replica', 'primary', 'tidemark', 'commit wait', 'latest'] as const
export type PolicyName = (typeof POLICY_NAMES)[number]

/** One read, with everything that is counted. */
export interface ReadSample {
  readonly node: string
  /** Whether the primary served the read. */
  readonly onPrimary: boolean
  readonly elapsedMs: number
  /** Whether the reader has posted under this policy. */
  readonly byAuthor: boolean
  /** Whether the read missed one of the reader's own photos. One that is lost, or that Tidemark has reported, does not count. */
  readonly missed: boolean
  /** Whether an author read on her second device. Only some policies promise that it shows her photo, so it is counted apart. */
  readonly onSecondDevice: boolean
  /** Whether Tidemark reported with this read that a write of the reader may be lost. */
  readonly lossReported: boolean
  /** Whether the node is in the reader's region. */
  readonly isLocal: boolean
}

export interface Score<Name extends string = string> {
  readonly name: Name
  readonly writes: number
  readonly reads: number
  /** Reads by authors who have already posted. Only these reads can miss the reader's own photo. */
  readonly ownReads: number
  readonly violations: number
  /** Reads on an author's second device, and how many of them missed her photo. They are no part of `ownReads` and `violations`. */
  readonly secondDeviceReads: number
  readonly secondDeviceMisses: number
  readonly readsByNode: Readonly<Record<string, number>>
  /** Reads of people who have not posted, by node. */
  readonly followerReadsByNode: Readonly<Record<string, number>>
  /** Reads that a node in the reader's own region served. */
  readonly localReads: number
  /** Reads of people who have not posted, served by a node in their own region. */
  readonly localFollowerReads: number
  /** The median time of the newest {@link LATENCIES} reads (`p99Ms`: the 99th percentile). `null` before the third read. */
  readonly p50Ms: number | null
  readonly p99Ms: number | null
  /** As `p50Ms`, for the reads of authors who have already posted. */
  readonly ownP50Ms: number | null
  /** The median time of the newest {@link LATENCIES} writes. `null` before the third write. */
  readonly writeP50Ms: number | null
  /** Reads that the current primary served. */
  readonly primaryReads: number
  /** How often an author was told that a write of theirs may be lost. */
  readonly lostWritesReported: number
  /** How many acknowledged photos failovers have lost, and the captions of the last few. */
  readonly lostPhotos: number
  readonly lostCaptions: readonly string[]
  /** Reads and writes that failed. */
  readonly failedRequests: number
}

const LOST_CAPTIONS = 12
const LATENCIES = 4_096
/** With fewer values, the median may be the first request, which has to open a connection. */
const MIN_LATENCIES = 3

/** Counts reads, writes and failures for each policy. */
export class Scoreboard<Name extends string = string> {
  readonly #nodes: readonly string[]
  readonly #tallies: Map<Name, Tally>

  constructor(policies: readonly Name[], nodes: readonly string[]) {
    this.#nodes = nodes
    this.#tallies = new Map(policies.map(name => [name, new Tally(nodes)]))
  }

  /** Sets the counts of one policy, or of all, to 0. */
  reset(policy?: Name): void {
    for (const name of policy === undefined ? [...this.#tallies.keys()] : [policy])
      this.#tallies.set(name, new Tally(this.#nodes))
  }

  wrote(policy: Name, elapsedMs: number): void {
    const tally = this.#tallies.get(policy)!
    tally.writeLatencies[tally.writes % LATENCIES] = elapsedMs
    tally.writes++
  }

  failed(policy: Name): void {
    this.#tallies.get(policy)!.failedRequests++
  }

  lost(policy: Name, captions: readonly string[]): void {
    const tally = this.#tallies.get(policy)!
    tally.lostPhotos += captions.length
    tally.lostCaptions = [...tally.lostCaptions, ...captions].slice(-LOST_CAPTIONS)
  }

  read(policy: Name, sample: ReadSample): void {
    const { node, onPrimary, elapsedMs, byAuthor, missed, onSecondDevice, lossReported, isLocal } = sample
    const tally = this.#tallies.get(policy)!
    tally.latencies[tally.reads % LATENCIES] = elapsedMs
    tally.reads++
    tally.byNode[node] = (tally.byNode[node] ?? 0) + 1
    if (!byAuthor) tally.byNodeForFollowers[node] = (tally.byNodeForFollowers[node] ?? 0) + 1
    else if (onSecondDevice) {
      tally.secondDeviceReads++
      if (missed) tally.secondDeviceMisses++
    } else {
      tally.ownLatencies[tally.ownReads % LATENCIES] = elapsedMs
      tally.ownReads++
      if (missed) tally.violations++
    }

    if (lossReported) tally.lostWritesReported++
    if (onPrimary) tally.primaryReads++
    if (isLocal) tally.localReads++
    if (isLocal && !byAuthor) tally.localFollowerReads++
  }

  score(name: Name): Score<Name> {
    const tally = this.#tallies.get(name)!
    const sorted = tally.latencies.toSorted((a, b) => a - b)
    const sortedOwn = tally.ownLatencies.toSorted((a, b) => a - b)
    const sortedWrites = tally.writeLatencies.toSorted((a, b) => a - b)
    return {
      name,
      writes: tally.writes,
      reads: tally.reads,
      ownReads: tally.ownReads,
      violations: tally.violations,
      secondDeviceReads: tally.secondDeviceReads,
      secondDeviceMisses: tally.secondDeviceMisses,
      readsByNode: { ...tally.byNode },
      followerReadsByNode: { ...tally.byNodeForFollowers },
      localReads: tally.localReads,
      localFollowerReads: tally.localFollowerReads,
      p50Ms: percentile(sorted, 50),
      p99Ms: percentile(sorted, 99),
      ownP50Ms: percentile(sortedOwn, 50),
      writeP50Ms: percentile(sortedWrites, 50),
      primaryReads: tally.primaryReads,
      lostWritesReported: tally.lostWritesReported,
      lostPhotos: tally.lostPhotos,
      lostCaptions: tally.lostCaptions,
      failedRequests: tally.failedRequests,
    }
  }

  scores(): Score<Name>[] {
    return [...this.#tallies.keys()].map(name => this.score(name))
  }
}

class Tally {
  writes = 0
  reads = 0
  ownReads = 0
  violations = 0
  secondDeviceReads = 0
  secondDeviceMisses = 0
  lostWritesReported = 0
  lostPhotos = 0
  lostCaptions: readonly string[] = []
  failedRequests = 0
  primaryReads = 0
  localReads = 0
  localFollowerReads = 0
  readonly latencies: number[] = []
  readonly ownLatencies: number[] = []
  readonly writeLatencies: number[] = []
  readonly byNode: Record<string, number>
  readonly byNodeForFollowers: Record<string, number>

  constructor(nodes: readonly string[]) {
    this.byNode = Object.fromEntries(nodes.map(node => [node, 0]))
    this.byNodeForFollowers = { ...this.byNode }
  }
}

/** The percentile by nearest rank. */
function percentile(sorted: readonly number[], percent: number): number | null {
  const value = sorted[Math.ceil((sorted.length * percent) / 100) - 1]
  return value === undefined || sorted.length < MIN_LATENCIES ? null : Math.round(value * 100) / 100
}
