/** States that a real Patroni has only for a moment, or by accident. `test/patroni` runs the real one. */
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { expect, onTestFinished, test } from 'vitest'
import { systemClock } from '../../../../core/time/clock.ts'
import { VirtualClock } from '../../../../core/time/virtual-clock.ts'
import { patroniAuthority } from './patroni-authority.ts'

const REPLICA = { role: 'replica', hasLock: false, scope: 'shop', prefix: '', isSilent: false, lists: [] as unknown[] }
const LEADER = { role: 'primary', hasLock: true }
const SERVER = { database_system_identifier: '7', postmaster_start_time: '2026-01-31 12:00:00.5+00:00' }

/** Routes by the first part of the path, as Patroni does. */
async function startMember(state: Partial<typeof REPLICA> = {}) {
  const member = { ...REPLICA, ...state, routes: [] as unknown[] }
  const server = createServer(({ url = '' }, response) => {
    const { role, hasLock, scope, prefix, isSilent, lists } = member
    const route = url.slice(prefix.length).split('/')[1]
    member.routes.push(route)
    if (isSilent) return
    if (!url.startsWith(prefix)) response.writeHead(404).end('not found')
    else if (route === 'cluster') response.end(JSON.stringify({ members: lists.map(api_url => ({ api_url })) }))
    else
      response.writeHead(hasLock || route === 'patroni' ? 200 : 503).end(JSON.stringify({ ...SERVER, role, patroni: { scope } }))
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => server.close().closeAllConnections())
  const host = `127.0.0.1:${(server.address() as AddressInfo).port}`
  return Object.assign(member, { url: `http://${host}/patroni`, name: `the server of ${host}` })
}

function leaderLookup(...members: { url: string }[]): () => Promise<string> {
  const urls = members.map(({ url }) => new URL(url))
  const authority = patroniAuthority(urls, systemClock)
  return async () => (await authority.ask(new AbortController().signal)).name
}

test.each([
  ['a replica', {}, 'is not (status 503)'],
  ['a writable server without the leader lock', { role: 'master' }, 'is not (status 503)'],
  ['a leader that is not promoted yet', { hasLock: true }, 'is not (role "replica")'],
])('%s is not named under the URL that Patroni publishes', async (_, state, reason) => {
  await expect(leaderLookup(await startMember(state))()).rejects.toThrow(reason)
})

test.each([{}, { role: 'master' }, { prefix: '/patroni' }])('the leader is named: %j', async state => {
  const leader = await startMember({ ...LEADER, ...state })
  expect(await leaderLookup(await startMember(), leader)()).toBe(leader.name)
})

test('the first query finds a leader that is not configured, despite a silent member and broken entries', async () => {
  const leader = await startMember(LEADER)
  const replica = await startMember({ lists: [null, 'no URL', leader.url] })
  expect(await leaderLookup(await startMember({ isSilent: true }), replica)()).toBe(leader.name)
})

test('the search goes on after every configured member has gone', async () => {
  const third = await startMember(LEADER)
  const second = await startMember({ lists: [third.url] })
  const first = await startMember({ lists: [second.url] })
  const findLeader = leaderLookup(first)
  await expect(findLeader()).rejects.toThrow('no member says that it is the primary')
  first.isSilent = true
  expect(await findLeader()).toBe(third.name)
})

test('a learned address that has passed to another cluster does not count', async () => {
  const learned = await startMember(LEADER)
  const findLeader = leaderLookup(await startMember({ lists: [learned.url] }))
  expect(await findLeader()).toBe(learned.name)
  learned.scope = 'billing'
  await expect(findLeader()).rejects.toThrow('runs no server of this cluster')
})

test('a leader is queried for the members again only when the list is a minute old', async () => {
  const leader = await startMember(LEADER)
  leader.lists = [leader.url]
  const replica = await startMember({ lists: leader.lists })
  const clock = new VirtualClock()
  const { ask } = patroniAuthority([new URL(replica.url)], clock)
  for (let i = 0; i < 3; i++) await ask(new AbortController().signal)
  expect(leader.routes).toEqual(['primary', 'primary', 'primary'])
  await clock.advance(61_000)
  await ask(new AbortController().signal)
  await expect.poll(() => leader.routes).toContain('cluster')
})
