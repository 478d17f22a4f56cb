/**
 * The examples of docs/questions.md, and of the pages that its answers link to. The replica is paused, and `load` returns the
 * server that has answered. A read on the replica is awaited, because the primary may always serve.
 */
import { expect, onTestFinished, test, vi } from 'vitest'
import type { Tidemark } from '../../src/engines/postgres/index.ts'
import { fencedCache, memoryCacheStore, NotReadyError, stale } from '../../src/index.ts'
import type { ErrorBudget } from '../../src/observe/index.ts'
import { newId, REPLICA, type Servers, WHERE } from '../orm/servers.ts'
import { DRIVERS } from '../rules/table/drivers.ts'
import { PATIENCE_MS } from '../support/patience.ts'
import { runGuide } from './two-pools/guide.ts'

/** A limit that the paused replica's lag never reaches. */
const LONG_MS = 600_000

/** The ladder in the program of degraded-pages.md, and the import of its rungs. */
const LADDER = /^import .*'tidemark'|^const ladder[^\]]*\]/gm

async function openApplication(servers: Servers, changes = {}) {
  const db = await runGuide<Tidemark>(servers, 'one pool for all replicas', { changes, result: 'db' })
  const query = (text: string) => DRIVERS[servers.engine].query(db.pool, text)
  const save = () => query(`INSERT INTO notes VALUES (${newId()})`)
  const load = async () => ((await query(WHERE)) as [{ node: string }])[0].node

  /** Runs the example that contains `part` in a new session. */
  const run = (part: string, result: string) =>
    db.session().run(() => runGuide(servers, part, { names: { db, save, load }, result }))

  await expect.poll(() => db.session().run(load)).toBe('replica')
  return { db, save, load, run }
}

/** Lets the replica catch up, and pauses it again. A process can measure only a lag that began while it was polling. */
async function restartLag({ cluster }: Servers, db: Tidemark, load: () => Promise<string>): Promise<void> {
  await cluster.query('primary', "UPDATE here SET node = 'replica'")
  await cluster.resume(REPLICA)
  await cluster.caughtUp()
  const ladder = [stale({ maxLagMs: LONG_MS })]
  await expect.poll(() => db.session().run(() => db.withOptions({ ladder }, load))).toBe('replica')

  await cluster.pause(REPLICA)
  await cluster.query('primary', "UPDATE here SET node = 'primary'")
}

export function testAnswers(servers: Servers): void {
  test('only the author and a read with latest need the write', async () => {
    const { run } = await openApplication(servers)
    await expect.poll(() => run('const newest', '[own, others, newest]')).toEqual(['primary', 'replica', 'primary'])
  })

  test('a read of another scope stays on the replica', async () => {
    const { run } = await openApplication(servers)
    await expect.poll(() => run('otherAlbum', '[otherAlbum, await load()]')).toEqual(['replica', 'primary'])
  })

  test('a feed that opts out stays on the replica after a write', async () => {
    const { db, save, load } = await openApplication(servers)
    const author = db.session()
    await author.run(save)

    const feed = () => runGuide(servers, 'const feed', { names: { db, load }, result: 'feed' })
    await expect.poll(() => author.run(feed)).toBe('replica')
    expect(await author.run(load)).toBe('primary')
  })

  test("a pin to the primary needs no write, and one to the write's region follows a write", async () => {
    const inRegions = "region: 'us', primary: { url: primary, region: 'eu' }, replicas: [{ url: replicas[0], region: 'us' }]"
    const { db, save, load, run } = await openApplication(servers, { 'primary, replicas': inRegions })
    expect(await run('alwaysOnPrimary', 'alwaysOnPrimary')).toBe('primary')

    const author = db.session()
    await author.run(save)
    const pinned = { names: { db, load }, result: '[inRegionOfWrite, db.currentSession.lastOutcome.rung]' }
    await expect.poll(() => author.run(() => runGuide(servers, 'inRegionOfWrite', pinned))).toEqual(['primary', 'sticky'])
  })

  test('fifty misses share one load, whose stale row is not stored after an invalidation', async () => {
    const { db, save, load } = await openApplication(servers)
    await restartLag(servers, db, load)
    const cache = fencedCache(memoryCacheStore(), { ttlMs: LONG_MS, storeTimeoutMs: PATIENCE_MS })
    const visit = (loader: typeof load, key = 'photos') => cache.get(db.session(), key, reader => reader.run(loader))
    const cachedUnder = (key: string) => visit(async () => 'nothing', key)

    // The control: without an invalidation, the cache does store the lagging replica's row.
    async function cachedAfterVisit(key = `album ${newId()}`): Promise<string> {
      await visit(load, key)
      return cachedUnder(key)
    }
    await expect.poll(() => cachedAfterVisit()).toBe('replica')

    let finishLoad: (() => void) | undefined
    const slowLoad = vi.fn(async () => {
      await load()
      await new Promise<void>(resolve => (finishLoad = resolve))
      return 'before the write'
    })
    const visits = Array.from({ length: 50 }, () => visit(slowLoad))
    await expect.poll(() => finishLoad).toBeDefined()

    const names = { session: db.session(), cache, save, load }
    expect(await runGuide(servers, 'cache.invalidate', { names, result: 'photos' })).toBe('primary')
    expect(slowLoad).toHaveBeenCalledOnce()

    finishLoad?.()
    await Promise.all(visits)
    expect(await cachedUnder('photos')).not.toBe('before the write')
  })

  test("with two pools, the cache keeps the read pool's row, but not for an author", async () => {
    const { db, save, load } = await openApplication(servers)
    await restartLag(servers, db, load)
    const cache = fencedCache(memoryCacheStore(), { ttlMs: LONG_MS, storeTimeoutMs: PATIENCE_MS })
    const read = () => DRIVERS[servers.engine].query(db.replica.pool, WHERE)
    const get = (session = db.session()) => cache.get(session, 'photos', reader => reader.run(read))

    await expect.poll(() => get().then(() => cache.get(db.session(), 'photos', async () => []))).toHaveLength(1)

    const author = db.session()
    await author.run(save)
    expect(await get(author)).toEqual([{ node: 'primary' }])
  })

  test('a degraded page is fresh, stale or refused, depending on the rungs that are left out', async () => {
    const { db, save, load } = await openApplication(servers)
    await restartLag(servers, db, load)

    function freshnessWithout(...rungs: string[]) {
      const leftOut = Object.fromEntries(rungs.map(rung => [`${rung}({`, '//']))
      const changes = { ...leftOut, '5_000': `${LONG_MS}` }
      const result = 'db.withOptions({ ladder }, load).then(() => db.currentSession.freshness)'
      const page = () => runGuide(servers, 'notReady()', { names: { db, load }, only: LADDER, changes, result })
      return db.session().run(() => save().then(page))
    }

    await expect.poll(() => freshnessWithout()).toBe('fresh')
    await expect.poll(() => freshnessWithout('primary')).toBe('stale')
    await expect.poll(() => freshnessWithout('primary', 'stale').catch(error => error)).toBeInstanceOf(NotReadyError)
  })

  test('the canary writes its row, and the error budget has the objectives that the page names', async () => {
    const { db } = await openApplication(servers)
    const budget = await runGuide<ErrorBudget>(servers, 'db.canary()', { names: { db }, result: 'budget' })
    onTestFinished(() => budget.close())

    expect(budget.objective).toEqual({ violations: 1e-6, addedLatencyP99Ms: 20, regionLagMs: 1_000, fallbackShare: 0.05 })
    await expect.poll(() => servers.cluster.query('primary', 'SELECT id FROM tidemark_canary')).toHaveLength(1)
  })
}
