/** The library beside a plain pool, with poolers, tracers and other versions: see `play-clients.ts`. */
import * as fc from 'fast-check'
import { ENVIRONMENTS, type Environment, nameOf } from '../../environments/environments.ts'
import { whyMissing, withPostgres } from '../../environments/programs.ts'
import type { Application } from '../../environments/start-application.ts'
import { type Finding, Tally, type Target } from '../target.ts'
import type { ClientPair } from './client-pair.ts'
import { drawClients } from './draw-clients.ts'
import { playClients, type Rig, reduceClients, startClientPair } from './play-clients.ts'
import { Stage } from './stage.ts'

/** A case is an environment and the seed of a scenario. `undefined` if a program is missing. */
export async function openEnvironmentsTarget(): Promise<Target<[Environment, number]> | undefined> {
  if (ENVIRONMENTS.some(whyMissing)) return undefined

  const stages = { 18: await Stage.open(), 19: await withPostgres(19, () => Stage.open()) }
  const applications = new Map<Environment, Application<ClientPair>>()
  const seen = new Tally()

  const runIn = async (environment: Environment, work: (rig: Rig) => Promise<Finding | undefined>) => {
    const application = applications.get(environment) ?? (await startClientPair(environment))
    applications.set(environment, application)
    try {
      return await work({ stage: stages[environment.postgres], environment, pair: application.remote })
    } catch (error) {
      applications.delete(environment)
      await application.stop()
      return { kind: 'crash', message: String(error) } as const
    }
  }

  return {
    name: 'differential-environments',
    seen,
    turns: 5,
    deadlineMs: 600_000,
    cases: fc.noShrink(fc.noBias(fc.tuple(fc.constantFrom(...ENVIRONMENTS), fc.nat()))),
    check([environment, seed]) {
      seen.count(`cases in (${nameOf(environment)})`)
      return runIn(environment, rig => playClients(rig, drawClients(seed, environment), seen))
    },
    reduce: ([environment, seed]) => runIn(environment, rig => reduceClients(rig, drawClients(seed, environment))),
    async close() {
      for (const application of applications.values()) await application.stop()
      for (const stage of Object.values(stages)) await stage.close()
    },
  }
}
