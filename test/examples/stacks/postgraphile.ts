/** The recipe for PostGraphile, with row-level security for two roles and a replica that is two seconds behind. */
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { whilePaused } from '../../support/replicas.ts'
import { Browser } from '../browser.ts'
import type { InstalledExample } from '../install-example.ts'
import { Running, writeControl } from './programs.ts'
import { json } from './recipe-stories.ts'

const ROUNDS = 30
const MEMBERS = ['bob', 'cy', 'dee', 'eve', 'fay', 'gus']

/** The program logs in as the superuser, so a query that lost its role would return everybody's notes. */
const SCHEMA = `
  create role member;
  create role visitor;
  create schema app;
  create function app.me() returns text stable language sql as $$ select current_setting('app.user', true) $$;
  create table app.notes (id int generated always as identity primary key, owner text not null default app.me(), body text);
  create function app.notes_port(app.notes) returns int stable language sql as 'select inet_server_port()';
  create function app.tag(note int, tag text) returns text language sql as
    $$ update app.notes set body = concat(body, ' #', tag) where id = note returning body $$;

  alter table app.notes enable row level security;
  create policy own on app.notes to member using (owner = app.me());
  create policy shared on app.notes to visitor using (owner = 'public');
  grant usage on schema app to member, visitor;
  grant select, insert, update on app.notes to member;
  grant select on app.notes to visitor;
  insert into app.notes (owner) select unnest('{public,ada,${MEMBERS}}'::text[])`

interface Note {
  readonly owner: string
  readonly body: string | null
  /** The port of the server that has returned the note. */
  readonly port: number
}

/** A member, or a visitor if `owner` is "public". Each list must have that owner's notes, and no others. */
function clientOf({ url }: Running, owner: string) {
  const browser = new Browser(url, { 'content-type': 'application/json', ...(owner !== 'public' && { 'x-user': owner }) })

  async function send(query: string) {
    const response = await browser.fetch(`${url}/graphql`, { method: 'POST', body: JSON.stringify({ query }) })
    const { data, errors } = await response.json()
    expect(errors).toBeUndefined()
    return data
  }

  return {
    send,
    add: (body: string) => send(`mutation { createNote(input: { note: { body: "${body}" } }) { clientMutationId } }`),
    async list(): Promise<Note[]> {
      const notes: Note[] = (await send('{ allNotes { nodes { owner body port } } }')).allNotes.nodes
      expect(new Set(notes.map(note => note.owner))).toEqual(new Set([owner]))
      return notes
    },
  }
}

export function testPostgraphile(example: () => InstalledExample): void {
  describe('PostGraphile', { timeout: 300_000 }, () => {
    let cluster: Cluster
    let lastNote = 0

    beforeAll(async () => {
      cluster = await startCluster({ replicas: 1 })
      await cluster.query('primary', SCHEMA)
      await cluster.caughtUp()
      await cluster.lag('replica-1', 2_000)
    })
    afterAll(() => cluster?.close())

    const isFromReplica = ([{ port }]: Note[]) => port === Number(new URL(cluster.url('replica-1', { direct: true })).port)

    async function start(variant: 'sessions' | 'control', env = {}): Promise<Running> {
      const servers = { PRIMARY_URL: cluster.url('primary'), REPLICA_URL: cluster.url('replica-1') }
      const program = new Running(example(), 'recipes/postgraphile', variant, { ...servers, ...env })
      onTestFinished(async ({ task }) => {
        await program.stop()
        if (task.result?.state === 'fail') console.error(program.output)
      })
      await program.started()

      // A statement counts as a write until Tidemark has looked up its names.
      async function isOffloaded() {
        await clientOf(program, 'public').list()
        const { all, onReplicas } = await program.takeReads()
        return onReplicas === all
      }
      if (variant === 'sessions') await expect.poll(isOffloaded, { interval: 500 }).toBe(true)
      return program
    }

    /** In each round, Ada writes and reads beside nine readers. Resolves to the percentage of queries on the replica. */
    async function play(program: Running): Promise<number> {
      const ada = clientOf(program, 'ada')
      const readers = [...MEMBERS, 'public', 'public', 'public'].map(owner => clientOf(program, owner))
      const lists: Note[][] = []

      for (let round = 0; round < ROUNDS; round++) {
        const body = `note ${++lastNote}`
        await ada.add(body)
        const [own, ...others] = await Promise.all([ada, ...readers].map(client => client.list()))
        expect(own.map(note => note.body)).toContain(body)
        lists.push(own, ...others)
      }
      return Math.round((100 * lists.filter(isFromReplica).length) / lists.length)
    }

    test("the replica serves the dry run's share, with no missed write and no row of another user", async () => {
      const dryRun = await start('sessions', { DRY_RUN: '1' })
      expect(await play(dryRun)).toBe(0)
      dryRun.terminate()
      const predicted = Number(await dryRun.printed(/replicas could serve (\d+)%/))

      const served = await play(await start('sessions'))
      console.log(`PostGraphile at 2 s of lag: ${served}% of queries on the replica; the dry run predicted ${predicted}%`)

      expect(served).toBeGreaterThan(60)
      expect(Math.abs(served - predicted)).toBeLessThan(20)
    })

    test('a mutation reads from the primary and shares no request with a query, so no update is lost', async () => {
      const program = await start('sessions')
      const [note] = await cluster.query('primary', "select id from app.notes where owner = 'bob'")
      const tag = (name: number) =>
        `mutation { tag(input: { note: ${note!.id}, tag: "${name}" }) { query { allNotes { nodes { body port } } } } }`

      // A new client has no token, so only the request's kind keeps its reads on the primary.
      let notes: Note[] = []
      for (let round = 0; round < ROUNDS; round++) {
        notes = (await clientOf(program, 'bob').send(tag(round))).tag.query.allNotes.nodes
        expect(isFromReplica(notes)).toBe(false)
      }
      const lost = ROUNDS - (notes[0]!.body!.split('#').length - 1)
      console.log(`PostGraphile at 2 s of lag: ${lost} of ${ROUNDS} updates lost`)
      expect(lost).toBe(0)

      // The recipe opts in one operation at a time, which is safe only as long as PostGraphile refuses batches.
      const batch = await fetch(`${program.url}/graphql`, json([{ query: '{ __typename }' }, { query: tag(ROUNDS) }]))
      expect(batch.status).toBe(400)
    })

    test('control: an author without her cookies misses her write', async () => {
      const program = await start('sessions')
      await whilePaused(cluster, async () => {
        await clientOf(program, 'ada').add('missed')
        const bodies = async () => (await clientOf(program, 'ada').list()).map(note => note.body)
        await expect.poll(bodies).not.toContain('missed')
      })
    })

    test('control: without the plugin, the primary serves every query', async () => {
      await writeControl(example(), 'postgraphile', ['[queriesOnReplicas]', '[]'])
      expect(await play(await start('control'))).toBe(0)
    })
  })
}
