// Several regions that take writes: an author's reads at home and abroad, other people's reads, and the same with everything in one
// region. The network between the regions is slow, as a real one is.
import pg from 'pg'
import { tidemark } from '../dist/engines/postgres/index.js'
import { CREATE_REGION_TABLE } from '../dist/engines/postgres/regions/region-table.js'
import { startRegions } from '../dist/testing/index.js'
import { median, ratios, spread, timesInTurn } from './measure.mjs'

const HOME = 'eu'
/** Milliseconds for a round trip to `HOME`: Virginia and Singapore, from Frankfurt. */
const ROUND_TRIPS = { us: 90, ap: 160 }
const READ = { name: 'bench_read', text: 'SELECT id, caption FROM photos WHERE id = $1' }
const WRITE = { name: 'bench_write', text: 'INSERT INTO photos VALUES ($1, $2)' }
const SCHEMA = `CREATE TABLE photos (id text PRIMARY KEY, caption text);
  CREATE PUBLICATION photos FOR TABLE photos WITH (publish = 'insert'); ${CREATE_REGION_TABLE}`
const OPTIONS = { secret: 'a secret for benchmarks only', pool: { max: 16, pipeline: true }, logger: { warn: () => {} } }

export async function run({ quick, progress }) {
  // Many short rounds: the speed of a shared machine changes within a second.
  const sizes = quick ? { rounds: 3, roundMs: 300, trials: 10 } : { rounds: 201, roundMs: 60, trials: 60 }
  progress('starting 3 regions')
  const regions = await startRegions({
    regions: [HOME, ...Object.keys(ROUND_TRIPS)],
    schema: SCHEMA,
    publications: ['photos', 'tidemark_regions'],
    durable: true,
  })
  const opened = []
  const open = async (config, region) => {
    const db = await tidemark({ ...OPTIONS, ...config, region })
    opened.push(db)
    return db
  }
  try {
    for (const [region, ms] of Object.entries(ROUND_TRIPS)) await regions.distance(HOME, region, ms)
    const home = await measureHome(regions, open, { ...sizes, progress })
    const abroad = {}
    for (const region of Object.keys(ROUND_TRIPS)) {
      abroad[region] = await measureAbroad(regions, open, region, { ...sizes, progress })
    }
    const result = { home, abroad }
    return { result, table: describe(result) }
  } finally {
    await Promise.all(opened.map(db => db.close()))
    await regions.close()
  }
}

/** An author who writes and reads in one region: throughput relative to reads without a fence. */
async function measureHome(regions, open, { rounds, roundMs, progress }) {
  const addresses = await regions.addresses(HOME)
  const db = await open({ regions: addresses }, HOME)
  const alone = await open(addresses[HOME], undefined)
  const read = await authorOf(db)
  const readAlone = await authorOf(alone)
  const variants = {
    'without a fence': () => db.eventual.query(READ, ['home']),
    'with a fence': read,
    'with a fence, one region': readAlone,
  }
  return ratios(variants, { inFlight: 16, rounds, roundMs, progress })
}

/** Returns the read of a user who has written, as soon as a replica serves it. */
async function authorOf(db) {
  const session = db.session()
  await session.query(WRITE, [`of ${db.name} ${Math.random()}`, 'home'])
  const read = () => session.query(READ, ['home'])
  do await read()
  while (session.lastOutcome.rung === 'primary')
  return read
}

/** Users in `region`, and authors who have just come there from `HOME`. All times are milliseconds. */
async function measureAbroad(regions, open, region, { trials, progress }) {
  const there = await open({ regions: await regions.addresses(region) }, region)
  const home = await open({ regions: await regions.addresses(HOME) }, HOME)
  const { primary, replicas } = (await regions.addresses(region))[HOME]
  // Without Tidemark, and with everything in the home region.
  const far = await open({ primary, replicas }, undefined)
  const near = new pg.Pool({ connectionString: regions.cluster(region).url('primary') })
  let last = 0
  const write = async db => {
    const id = `${region} ${++last}`
    const session = db.session()
    await session.query(WRITE, [id, 'low tide'])
    return { id, token: session.token() }
  }
  const readBack = db => async () => {
    const { id, token } = await write(home)
    return timed(async () => found(await db.session(token).query(READ, [id])))
  }
  const catchUp = async () => {
    const { id } = await write(home)
    return timed(async () => {
      while ((await near.query(READ, [id])).rows.length === 0);
    })
  }
  try {
    const times = await timesInTurn(
      {
        'first read after the journey': readBack(there),
        'until the write has arrived': catchUp,
        'asking the home region': async () => {
          const { id } = await write(home)
          return timed(async () => found(await far.eventual.query(READ, [id])))
        },
        'a follower reads': () => timed(() => there.session().query(READ, ['x'])),
        'a follower reads, all in one region': () => timed(() => far.session().query(READ, ['x'])),
        'an author writes': () => timed(() => write(there)),
        'an author writes, all in one region': () => timed(() => write(far)),
      },
      { rounds: trials, progress: text => progress(`${region}: ${text}`) },
    )
    return summary(times)
  } finally {
    await near.end()
  }
}

function summary(times) {
  const [first, arrived, asked, read, readFar, wrote, wroteFar] = Object.values(times)
  const shorter = Math.min(median(arrived), median(asked))
  return {
    ms: Object.fromEntries(Object.entries(times).map(([name, samples]) => [name, spread(samples, 1)])),
    /** How much longer the first read takes than the shorter of the two ways. */
    addedMs: spread(
      first.map(ms => ms - shorter),
      1,
    ),
    followerToOneRegion: spread(read.map((ms, i) => ms / readFar[i])),
    writeToOneRegion: spread(wrote.map((ms, i) => ms / wroteFar[i])),
  }
}

function found({ rows }) {
  if (rows.length !== 1) throw new Error('a read missed its own write')
}

async function timed(work) {
  const startedAt = performance.now()
  await work()
  return performance.now() - startedAt
}

function describe({ home, abroad }) {
  const range = ({ median, min, max }) => `${String(median).padStart(8)}  (${min} to ${max})`
  const line = (name, of) => `  ${name.padEnd(42)}${range(of)}`
  return [
    'At home: throughput, relative to reads without a fence',
    ...Object.entries(home).map(([name, ratio]) => line(name, ratio)),
    ...Object.entries(abroad).flatMap(([region, { ms, addedMs, followerToOneRegion, writeToOneRegion }]) => [
      '',
      `In ${region}, ${ROUND_TRIPS[region]} ms from ${HOME}: milliseconds`,
      ...Object.entries(ms).map(([name, each]) => line(name, each)),
      line('first read, more than the shorter way', addedMs),
      'The same, relative to all in one region',
      line('a follower reads', followerToOneRegion),
      line('an author writes', writeToOneRegion),
    ]),
  ].join('\n')
}
