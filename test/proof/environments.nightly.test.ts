/** A few seeds of `npm run fuzz -- --target differential-environments`. */
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { DIMENSIONS, ENVIRONMENTS, nameOf } from '../../proof/environments/environments.ts'
import { whyMissing, withPostgres } from '../../proof/environments/programs.ts'
import { drawClients } from '../../proof/fuzz/differential/draw-clients.ts'
import { playClients, startClientPair } from '../../proof/fuzz/differential/play-clients.ts'
import { Stage } from '../../proof/fuzz/differential/stage.ts'
import { Tally } from '../../proof/fuzz/target.ts'
import { INSTALL_TIMEOUT_MS } from '../examples/install-example.ts'

describe.each(DIMENSIONS.postgres)('the library equals a plain pool, on PostgreSQL %i', version => {
  let stage: Stage
  beforeAll(async () => {
    stage = await withPostgres(version, () => Stage.open())
  }, INSTALL_TIMEOUT_MS)
  afterAll(() => stage?.close())

  for (const [index, environment] of ENVIRONMENTS.entries()) {
    if (environment.postgres !== version) continue

    const missing = whyMissing(environment)
    if (missing !== undefined) console.warn(`the fuzzer in ${nameOf(environment)}: ${missing}`)

    test.skipIf(missing)(nameOf(environment), { timeout: INSTALL_TIMEOUT_MS }, async () => {
      const application = await startClientPair(environment)
      onTestFinished(() => application.stop())
      const rig = { stage, environment, pair: application.remote }
      const seen = new Tally()

      for (const seed of [10 + index, 20 + index]) {
        const finding = await playClients(rig, drawClients(seed, environment), seen)
        expect(finding?.message, `seed ${seed}`).toBeUndefined()
      }

      const hasUsedReplica = Object.keys(seen.counts).some(name => name.startsWith('reads on the replica'))
      expect(hasUsedReplica).toBe(environment.replicas === 'on')
    })
  }
})
