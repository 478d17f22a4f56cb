/** Runs the MCP server of docs/recipes/http.md with the SDK's own client. */
import { randomUUID } from 'node:crypto'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { whilePaused } from '../../support/replicas.ts'
import type { InstalledExample } from '../install-example.ts'
import { load } from './clients.ts'
import { Running, writeControl } from './programs.ts'

const ADD_PHOTO = "insert into photos (author, caption) values ('grace', 'Gulls') returning id"
const WITHOUT_HEADER = ["res.setHeader('Content-Type', 'text/event-stream')", ''] as const
const WITH_JSON = ['ServerTransport()', 'ServerTransport({ enableJsonResponse: true })'] as const

export function testMcp(example: () => InstalledExample): void {
  describe('an MCP server', () => {
    let cluster: Cluster
    beforeAll(async () => {
      cluster = await startCluster({ replicas: 1 })
      await cluster.query('primary', 'create table photos (id serial primary key, author text not null, caption text not null)')
    })
    afterAll(() => cluster?.close())

    /** Starts the program with these changes, and returns a function that calls its tools as one user. */
    async function connect(...changes: readonly (readonly [string, string])[]) {
      await writeControl(example(), 'mcp', ...changes)
      const env = { PRIMARY_URL: cluster.url('primary'), REPLICA_URL: cluster.url('replica-1'), TOKEN_STORE: 'postgres' }
      const program = new Running(example(), 'recipes/mcp', 'control', env)
      onTestFinished(() => program.stop())
      await program.started()

      const { Client } = load(example(), '@modelcontextprotocol/sdk/client/index.js')
      const { StreamableHTTPClientTransport } = load(example(), '@modelcontextprotocol/sdk/client/streamableHttp.js')
      const client = new Client({ name: 'test', version: '1.0.0' })
      const requestInit = { headers: { 'x-user': randomUUID() } }
      await client.connect(new StreamableHTTPClientTransport(new URL('/mcp', program.url), { requestInit }))
      onTestFinished(() => client.close())

      return async (name: string, args: object) => JSON.parse((await client.callTool({ name, arguments: args })).content[0].text)
    }

    type Call = Awaited<ReturnType<typeof connect>>

    /** The servers of a tool's two reads. Only the primary has the photo that they look for. */
    async function serversOfReads(call: Call): Promise<string[]> {
      await cluster.caughtUp()
      return whilePaused(cluster, async () => {
        const [{ id }] = (await cluster.query('primary', ADD_PHOTO)) as [{ id: number }]
        const photos: unknown[] = await call('find_photos', { ids: [id, id] })
        return photos.map(photo => (photo === null ? 'replica' : 'primary'))
      })
    }

    test.for([
      ['an event stream', []],
      ['JSON', [WITHOUT_HEADER, WITH_JSON]],
    ] as const)('that answers with %s reads from a lagging replica, and sees its writes', async ([, changes]) => {
      const call = await connect(...changes)
      await expect.poll(() => serversOfReads(call)).toEqual(['replica', 'replica'])

      await whilePaused(cluster, async () => {
        const photo = await call('add_photo', { caption: 'Low tide' })
        expect(await call('find_photos', { ids: [photo.id, photo.id] })).toEqual([photo, photo])
      })
    })

    test('control: without the early header, the guarantee ends when the stream begins', async () => {
      const call = await connect(WITHOUT_HEADER)

      await expect.poll(() => serversOfReads(call)).toEqual(['replica', 'primary'])
    })
  })
}
