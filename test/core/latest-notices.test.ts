/** What the log says with the guarantee `latest`, on virtual time. */
import { expect, test } from 'vitest'
import { latestWorld } from './latest-world.ts'

/** A minute of traffic. */
const MINUTE = [60, 1_000] as const
const SOME_WRITES = { commitEveryMs: 50 }

test('lag that keeps most reads on the primary is reported once, after three minutes, and so is its end', async () => {
  const { cluster, db, lines, browse } = await latestWorld({ lagMs: 200, ...SOME_WRITES })
  for (let minute = 0; minute < 2; minute++) await browse(...MINUTE)
  expect([lines, db.core.lowOffload()]).toEqual([[], undefined])

  for (let minute = 0; minute < 4; minute++) await browse(...MINUTE)
  const cause = /\d+% needed a commit that no replica had yet \(behind\)\. Reduce the replication lag, or choose a mode/
  expect(lines).toEqual([
    expect.stringMatching(/^warn: replicas have been underused for minutes: the primary has served (9\d|100)%/),
  ])
  expect(lines.splice(0)[0]).toMatch(cause)
  expect(db.core.lowOffload()).toEqual({
    headline: expect.stringMatching(/served (9\d|100)%/),
    details: expect.arrayContaining([expect.stringMatching(cause)]),
  })

  cluster.delayReplay('b', 0)
  for (let minute = 0; minute < 5; minute++) await browse(...MINUTE)
  expect(lines).toEqual([expect.stringMatching(/^info: neither lag nor one statement keeps most reads on the primary/)])
  expect(db.core.lowOffload()).toBeUndefined()
})

test.each([
  ['little lag', 0, {}],
  ['sessions', 200, { guarantee: 'read-your-writes' }],
  ['a dry run, which has its own result', 200, { useReplicas: false }],
] as const)('nothing is reported with %s', async (_name, lagMs, config) => {
  const { db, lines, browse } = await latestWorld({ lagMs, ...SOME_WRITES }, config)
  for (let minute = 0; minute < 4; minute++) await browse(...MINUTE)

  expect([lines.filter(line => line.startsWith('warn')), db.core.lowOffload()]).toEqual([[], undefined])
})

test('without a primary, reads fail at once, one line per outage says why, and eventual reads go on', async () => {
  const { cluster, db, lines, browse, during, pass, simulation } = await latestWorld({ lagMs: 0, ...SOME_WRITES })

  for (let outage = 0; outage < 2; outage++) {
    await browse(5)
    cluster.crash('a')
    if (outage === 0) await pass(1_000)

    const startedAt = simulation.now()
    // Tidemark's own error would only quote that of the driver.
    for (let read = 0; read < 10; read++)
      await expect(during(() => db.readLatest(['k']))).rejects.toThrow(/^connection to a refused/)
    expect(simulation.now() - startedAt).toBeLessThan(50)
    expect(await during(() => db.eventual.read(['k']))).toHaveLength(1)
    expect(lines.splice(0)).toEqual([expect.stringMatching(/^warn: reads fail until there is a primary \(a: .+db\.eventual$/)])

    cluster.restart('a')
    await pass(3_000)
  }
})

test("without a primary, a session's read fails with Tidemark's own error", async () => {
  const { cluster, db, during, pass } = await latestWorld({ lagMs: 0, ...SOME_WRITES })
  cluster.crash('a')
  await pass(1_000)

  const session = db.session(undefined, { guarantee: 'latest' })
  await expect(during(() => session.read(['k']))).rejects.toMatchObject({ code: 'TIDEMARK_NOT_SERVED' })
})
