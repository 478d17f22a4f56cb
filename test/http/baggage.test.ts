/** OpenTelemetry itself, as an application sets it up: its SDK, its propagators, its instrumentation of `fetch`. */
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { context, propagation } from '@opentelemetry/api'
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks'
import { W3CBaggagePropagator } from '@opentelemetry/core'
import { UndiciInstrumentation } from '@opentelemetry/instrumentation-undici'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { tokenBaggage } from '../../src/http/client/baggage.ts'
import { readYourWrites } from '../../src/http/node.ts'
import { type Described, TestDatabase } from './fixtures.ts'

const instrumentation = new UndiciInstrumentation()
const [here, there] = [new TestDatabase(), new TestDatabase()]
const server = createServer(readYourWrites(there)((_req, res) => res.end(there.describe())))
let origin: string

beforeAll(async () => {
  context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable())
  propagation.setGlobalPropagator(new W3CBaggagePropagator())
  instrumentation.enable()
  await new Promise<void>(resolve => server.listen(0, '127.0.0.1', resolve))
  origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
})
afterAll(() => {
  instrumentation.disable()
  context.disable()
  propagation.disable()
  server.close()
  server.closeAllConnections()
})

test('a request that is sent within carries the token, beside what else is in the baggage', async () => {
  const baggage = await tokenBaggage(here)
  await here.session(undefined, { user: 'ann' }).run(async () => {
    here.readPrimary()
    const written = (await here.write()).toString()
    const others = propagation.createBaggage({ tenant: { value: 'a, b; c' } })
    const call = async () => (await (await fetch(origin)).json()) as Described
    await context.with(propagation.setBaggage(context.active(), others), async () => {
      expect((await baggage.carry(call)).writes).toBe(written)
      expect((await call()).writes).toBe('zero')
    })
  })
})

test('a message that carries a context carries the token', async () => {
  const baggage = await tokenBaggage(here)
  const message: Record<string, string> = {}
  const token = await here.session().run(async () => {
    await here.write()
    baggage.carry(() => propagation.inject(context.active(), message))
    return here.current.token()
  })
  expect(baggage.token).toBeUndefined()
  expect(context.with(propagation.extract(context.active(), message), () => baggage.token)).toBe(token)
})

test('an invalid token in the baggage is ignored', async () => {
  for (const header of [
    'tidemark-token=x',
    'tidemark-token',
    `tidemark-token=${'y'.repeat(100)};p=1, ,=`,
    'other=tidemark-token=z',
  ]) {
    const answer = await fetch(origin, { headers: { baggage: header } })
    expect(((await answer.json()) as Described).writes).toBe('zero')
  }
})
