// Measures our own JavaScript without sockets, with a driver that answers at once. `floor` is the empty loop.
// `npm run --silent build && node bench/alone.mjs [directory of another build]`: with another build, both take turns.
// The result is steady: it shows a difference of a few per cent even on a busy machine.
import { resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { answerLater, Connection, Pool, READ, WRITE } from './instant-driver.mjs'
import { median, round, rounds } from './measure.mjs'

const SETTINGS = { inFlight: 16, rounds: 41, roundMs: 25, progress() {} }

/** Returns `{ name: work }` for the build in this directory. */
async function pathsOf(build) {
  const { Tidemark } = await import(new URL('engines/postgres/database.js', build))
  const { loadParser } = await import(new URL('engines/postgres/statement/index.js', build))
  const { tokenExchange } = await import(new URL('http/exchange.js', build))
  await loadParser()
  const nodes = ['primary', 'a', 'b'].map(name => ({ name, url: `postgres://${name}/photos` }))
  const db = new Tidemark({ nodes, name: build.href, secret: 'a secret for benchmarks only' }, { Pool, Client: Connection })
  await db.start()
  const session = await fencedSession(db, { scope: undefined })
  const scoped = await fencedSession(db, { scope: 'photo 1' })
  const open = tokenExchange(db)
  const exchange = (token, work) => {
    const headers = { cookie: `theme=dark; tidemark.${token.slice(-8)}=${token}; sid=0123456789abcdef` }
    const request = { get: name => headers[name.toLowerCase()] ?? null }
    return async () => {
      const { session, apply, finish } = open(request)
      await work(session)
      apply({ get: () => null, set() {}, append() {} })
      finish()
    }
  }
  const paths = {
    floor: () => new Promise(done => answerLater(done)),
    fencedRead: () => session.query(READ, [1]),
    scopedRead: () => scoped.query(READ, [1], { scope: 'photo 1' }),
    unfencedRead: () => db.eventual.query(READ, [1]),
    write: () => db.session().query(WRITE, [1, 'x']),
    transaction: () => db.session().transaction(tx => tx.query(WRITE, [1, 'x'])),
    exchange: exchange(session.token(), () => {}),
    exchangeRead: exchange(session.token(), own => own.query(READ, [1])),
    exchangeScopedRead: exchange(scoped.token(), own => own.query(READ, [1], { scope: 'photo 1' })),
    exchangeCachedRead: exchange(session.token(), own => own.query(READ, [1], { cache: 'photo 1' })),
    exchangeWrite: exchange(session.token(), own => own.query(WRITE, [1, 'x'])),
  }
  return { paths, close: () => db.close() }
}

/** Returns a session that has written, and whose reads a replica can serve. */
async function fencedSession(db, options) {
  const session = db.session()
  await session.query(WRITE, [1, 'x'], options)
  // The primary serves until Tidemark has looked up the table's name.
  for (let attempt = 0; attempt < 40; attempt++) {
    await session.query(READ, [1], options)
    if (session.lastOutcome.node !== 'primary') return session
    await new Promise(resolve => setTimeout(resolve, 50))
  }
  throw new Error('no replica serves: what follows would measure something else')
}

const directories = [process.argv[2], 'dist'].filter(directory => directory !== undefined)
const builds = await Promise.all(directories.map(directory => pathsOf(pathToFileURL(`${resolve(directory)}/`))))
console.log(`CPU µs each, medians of ${SETTINGS.rounds} rounds: ${directories.join(', ')}`)
for (const name of Object.keys(builds.at(-1).paths)) {
  const variants = Object.fromEntries(builds.map(({ paths }, i) => [directories[i], paths[name]]))
  const cpuUs = Object.values(await rounds(variants, SETTINGS)).map(samples => samples.map(sample => sample.cpuUs))
  const cells = cpuUs.map(samples => round(median(samples), 2))
  if (builds.length > 1) cells.push(`ratio ${round(median(cpuUs[1].map((sample, i) => sample / cpuUs[0][i])), 3)}`)
  console.log(`${name.padEnd(20)}${cells.map(cell => String(cell).padStart(14)).join('')}`)
}
for (const { close } of builds) await close()
