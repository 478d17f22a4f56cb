import { describe, expect, test } from 'vitest'
import { playSchedule } from './play-schedule.ts'
import type { Fault, RequestStep, Schedule, Step } from './schedule.ts'

/** The new primary's answer is lost, and the other router knows only the old primary. */
describe('a world with two primaries', () => {
  const USUAL = { newDevice: false, parallel: false, requestMs: 1, responseMs: 1, forged: undefined } as const
  type ActionName = 'read' | 'write' | 'transaction'
  const request = (at: number, device: string, router: number, action: ActionName, key = 'k'): RequestStep => {
    const plan = { action, keys: [key], scoped: false, cache: false, asyncCommit: false, withNext: false }
    const actions = [{ ...plan, ladder: undefined, abortMs: undefined }]
    return { kind: 'request', at, device, router, actions, fate: 'delivered', ...USUAL }
  }
  const fault = (at: number, fault: Fault): Step => ({ kind: 'fault', at, fault })
  const play = async (...steps: readonly Step[]) => {
    const router = { region: undefined, strategy: 'token-fence', writePolicy: undefined, lostWrites: 'reissue' } as const
    const plan = { ...router, wallOffsetMs: 0, rate: 1, pollIntervalMs: 100, balanced: false, readsHistory: true }
    const device = { carrier: 'cookie', guarantee: 'read-your-writes' } as const
    const schedule: Schedule = {
      seed: 1,
      world: {
        summary: 'by hand',
        nodes: ['db-1', 'db-2', 'db-3'].map(id => ({ id, region: 'eu' })),
        routers: [plan, plan],
        devices: ['u', 'v'].map(user => ({ id: `${user}-d1`, user, ...device })),
        keys: ['k', 'l'],
        asyncCommit: false,
        store: undefined,
        positionLagMs: 0.4,
        quorums: false,
      },
      steps: [
        request(50, 'u-d1', 0, 'write'),
        // The standby of the new primary is visible to one router only, too.
        fault(290, { name: 'cut', router: 1, target: 1, oneWay: false, ms: 4_000 }),
        fault(300, { name: 'split', promote: 0, cutRouters: [1], loyal: [], ms: 4_000 }),
        // The next write uses this connection. The connection breaks before the answer arrives.
        request(600, 'v-d1', 0, 'write', 'l'),
        fault(800, { name: 'cut', router: 0, target: 'primary', oneWay: true, ms: 140 }),
        request(850, 'u-d1', 0, 'write'),
        fault(900, { name: 'reset', router: 0, target: 'primary' }),
        ...steps,
      ],
      endMs: 5_000,
    }
    const { records, violations } = await playSchedule(schedule)
    expect(violations).toEqual([])
    const operations = records.flatMap(record => (record.type === 'op' && record.session === 'u-d1' ? [record] : []))
    expect(operations[1]).toMatchObject({ status: 'unknown', writes: [['k', 'k.3']] })
    expect(records).toContainEqual({ type: 'final', key: 'k', value: 'k.3' })
    return operations.slice(2, 2 + steps.length)
  }

  test('a read that cannot reach the new primary reports the loss once, and shows the old primary’s data', async () => {
    const [reporting, next] = await play(request(950, 'u-d1', 1, 'read'), request(1_000, 'u-d1', 1, 'read'))
    expect(reporting).toMatchObject({ reads: [['k', 'k.1']], achieved: 'eventual', reportsLoss: true })
    expect(next).toMatchObject({ reads: [['k', 'k.1']], achieved: 'read-your-writes' })
  })

  test('a transaction shows the old primary’s data, and the next read reports the loss', async () => {
    const [transaction, reporting] = await play(request(950, 'u-d1', 1, 'transaction'), request(1_000, 'u-d1', 1, 'read'))
    expect(transaction).toMatchObject({ status: 'ok', reads: [['k', 'k.1']], path: 'transaction' })
    expect(reporting).toMatchObject({ achieved: 'eventual', reportsLoss: true })
  })

  test('a read that can reach the new primary shows the write in doubt', async () => {
    const [read] = await play(request(4_500, 'u-d1', 1, 'read'))
    expect(read).toMatchObject({ reads: [['k', 'k.3']], achieved: 'read-your-writes' })
    expect(read?.reportsLoss).toBeUndefined()
  })
})
