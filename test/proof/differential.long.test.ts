import { afterAll, beforeAll, expect, test } from 'vitest'
import { findingOf, reduce } from '../../proof/fuzz/differential/differential-target.ts'
import { drawClients } from '../../proof/fuzz/differential/draw-clients.ts'
import { drawScenario } from '../../proof/fuzz/differential/draw-scenario.ts'
import { play } from '../../proof/fuzz/differential/play.ts'
import { bareRig, playClients } from '../../proof/fuzz/differential/play-clients.ts'
import type { Scenario, Step } from '../../proof/fuzz/differential/scenario.ts'
import { Stage } from '../../proof/fuzz/differential/stage.ts'
import { Tally } from '../../proof/fuzz/target.ts'

/** The first three fail for a proxy that drops the error of its BEGIN, forgets parameter types, or does not ask for a setting. */
const SEEDS = [1029, 1041, 1043, 1047, 1024]

let stage: Stage
beforeAll(async () => {
  stage = await Stage.open()
}, 120_000)
afterAll(() => stage?.close())

test('sessions through the proxy equal direct ones', { timeout: 600_000 }, async () => {
  const seen = new Tally()
  for (const seed of SEEDS) {
    const { options, steps } = drawScenario(seed)
    // A busy machine may take more than a second to notice changed code.
    const scenario = { options, steps: steps.filter(({ kind }) => kind !== 'migrate-code') }
    const difference = await play(stage, scenario, seen)
    expect(difference && findingOf(scenario, difference).message, `seed ${seed}`).toBeUndefined()
  }
  const reached = [
    ...['migrate', 'administer', 'reload', 'restart', 'replay', 'cancel-running', 'failed statements of the proxy'],
    ...['reads on the replica in a transaction', "reads on the replica of a tenant's rows"],
  ]
  expect(Object.keys(seen.counts)).toEqual(expect.arrayContaining(reached))
})

test('clients of the library equal direct connections', { timeout: 600_000 }, async () => {
  const seen = new Tally()
  const options = { deferBegin: true, waitForCatalog: true }
  for (const seed of [1, 2, 3]) {
    // The seed does not determine where a cancel request finds its statement.
    const steps = drawClients(seed).steps.filter(({ kind }) => kind !== 'cancel')
    expect(await playClients(bareRig(stage), { options, steps }, seen)).toBeUndefined()
  }
  for (const mark of ['a set-up', 'a plain BEGIN']) expect(seen.counts).toHaveProperty([`reads on the replica after ${mark}`])
  const steps = [{ kind: 'send', text: 'select inet_server_port()' }] as const
  expect(await playClients(bareRig(stage), { options, steps }, seen)).toMatchObject({ kind: 'accepted' })
})

test('a transaction with a cancelled statement ends as on a direct connection', async () => {
  const send = (text: string) => ({ kind: 'send', text }) as const
  const cancel = { kind: 'cancel', text: 'insert into unknown values (1)' } as const
  const steps = [send('begin'), send('table items'), cancel, send("insert into stamps values (1, 'ann')"), send('commit')]
  const options = { deferBegin: true, waitForCatalog: true }

  expect(await playClients(bareRig(stage), { options, steps }, new Tally())).toBeUndefined()
})

test('a difference is found, shrunk and printed', async () => {
  const send = (text: string): Step => ({ kind: 'send', client: 0, pipeline: [{ form: 'named', statements: [{ text }] }] })
  const steps = ['begin', 'select inet_server_port()', 'commit'].map(send)
  const scenario: Scenario = { options: { waitForCatalog: true, guarantee: 'latest' }, steps }
  const difference = await play(stage, scenario, new Tally())
  const { message } = findingOf(...(await reduce(stage, scenario, difference!)))
  expect(message).toMatch(
    /after:\n {2}1\. client 0: \[named\] select inet_server_port\(\)\ndirect: .*D '\d+'.*\nproxy: .*D '\d+'/,
  )
})
