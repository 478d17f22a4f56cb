/** The library beside a plain pool, in this process and with direct connections: see `play-clients.ts`. */
import * as fc from 'fast-check'
import { MissingPeerError } from '../../../src/core/support/errors.ts'
import { Tally, type Target } from '../target.ts'
import { drawClients } from './draw-clients.ts'
import { bareRig, playClients, reduceClients } from './play-clients.ts'
import { Stage } from './stage.ts'

/** A case is the seed of a scenario. `undefined` without PostgreSQL. */
export async function openLibraryTarget(): Promise<Target<number> | undefined> {
  const stage = await Stage.open().catch(error => {
    if (!(error instanceof MissingPeerError)) throw error
  })
  if (stage === undefined) return undefined
  const seen = new Tally()
  return {
    name: 'differential-library',
    seen,
    turns: 5,
    deadlineMs: 600_000,
    cases: fc.noShrink(fc.noBias(fc.nat())),
    check: seed => playClients(bareRig(stage), drawClients(seed), seen),
    reduce: seed => reduceClients(bareRig(stage), drawClients(seed)),
    close: () => stage.close(),
  }
}
