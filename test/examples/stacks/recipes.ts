/** Runs the programs that the manual's recipes link to on the real libraries, with a paused replica. */
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { Browser } from '../browser.ts'
import type { InstalledExample } from '../install-example.ts'
import { Running, type Variant, writeControl } from './programs.ts'
import { json, newEditor, STORIES, type Story } from './recipe-stories.ts'

const SCHEMA = `
  create table photos (id serial primary key, author text not null, caption text not null);
  create table api_keys (hash text primary key, user_id text not null);
  create table editors (name text primary key);
  create table orders (id serial primary key, paid boolean not null default false)`
const ADD_PHOTO = "insert into photos (author, caption) values ('grace', 'Gulls') returning id"

const ROUNDS = 30
const ON_EXPRESS_4 = [
  ["'express'", "'express4'"],
  ['@as-integrations/express5', '@as-integrations/express4'],
] as const

export function testRecipes(example: () => InstalledExample): void {
  describe('recipes', () => {
    let cluster: Cluster
    beforeAll(async () => {
      cluster = await startCluster({ replicas: 1 })
      await cluster.query('primary', SCHEMA)
    })
    afterAll(() => cluster?.close())

    describe.each(STORIES.map(story => [story.program, story.title, story] as const))('%s: %s', (name, _title, story) => {
      test('with the recipe', async () => {
        const program = await start(example(), cluster, name, 'sessions')
        // The primary may serve a statement's first run anyway, while Tidemark looks up its names.
        for (let round = 0; round < 2; round++) expect(await play(story, program, cluster)).toEqual(story.right)
        expect(program.output).not.toMatch(/\bwrote\b|without a session|a client with/)
      })

      test('control: not without it', async () => {
        await writeControl(example(), name, story.control)
        const program = await start(example(), cluster, name, 'control')
        await expect.poll(() => play(story, program, cluster), { timeout: 90_000 }).toEqual(story.wrong)
      })
    })

    test.for([
      ['Yoga', 'yoga', []],
      ['Apollo on Express 5', 'apollo', []],
      ['Apollo on Express 4', 'apollo', ON_EXPRESS_4],
    ] as const)('%s at 2 s of lag: the replica serves queries, and no update is lost', async ([title, name, changes]) => {
      await writeControl(example(), name, ...changes)
      const program = await start(example(), cluster, name, 'control')
      onTestFinished(() => cluster.lag('replica-1', 0))

      const { share, lost } = await tagUnderLag(program, cluster)
      console.log(`${title} at 2 s of lag: ${share}% of queries on the replica; ${lost} of ${ROUNDS} updates lost`)

      expect(lost).toBe(0)
      expect(share).toBeGreaterThan(60)
      expect(program.output).not.toMatch(/withOptions/)
    })
  })
}

/** In each round, a new editor sends a query and a mutation in one batch, and then reads beside nine visitors. */
async function tagUnderLag(program: Running, cluster: Cluster): Promise<{ readonly share: number; readonly lost: number }> {
  const [row] = await cluster.query('primary', ADD_PHOTO)
  const find = { query: `{ photo(id: ${row!.id}) { caption } }` }
  const send = async (browser: Browser, body: unknown) => (await browser.fetch(`${program.url}/graphql`, json(body))).json()
  const editors = await Promise.all(Array.from({ length: ROUNDS }, () => newEditor(cluster, program.url)))
  const visitors = Array.from({ length: 9 }, () => new Browser(program.url))

  await cluster.caughtUp()
  await expect.poll(() => send(visitors[0]!, find).then(async () => (await program.takeReads()).onReplicas)).toBeGreaterThan(0)
  await cluster.lag('replica-1', 2_000)

  let onReplica = 0
  for (const [round, editor] of editors.entries()) {
    await send(editor, [find, { query: `mutation { tag(id: ${row!.id}, tag: "${round}") { id } }` }])
    await program.takeReads()
    const [own] = await Promise.all([editor, ...visitors].map(browser => send(browser, find)))
    expect(own.data.photo.caption).toContain(`#${round}`)
    onReplica += (await program.takeReads()).onReplicas
  }

  const [saved] = await cluster.query('primary', 'select caption from photos where id = $1', [row!.id])
  const kept = String(saved!.caption).split('#').length - 1
  return { share: Math.round((100 * onReplica) / (ROUNDS * (visitors.length + 1))), lost: ROUNDS - kept }
}

async function start(example: InstalledExample, cluster: Cluster, name: string, variant: Variant): Promise<Running> {
  const program = new Running(example, `recipes/${name}`, variant, {
    PRIMARY_URL: cluster.url('primary'),
    REPLICA_URL: cluster.url('replica-1'),
    BETTER_AUTH_SECRET: 'a secret of the tests of the recipes, for better-auth',
    ...(name === 'nest-guard' && { TOKEN_STORE: 'postgres' }),
  })
  onTestFinished(async ({ task }) => {
    await program.stop()
    if (task.result?.state === 'fail') console.error(program.output)
  })
  await program.started()
  return program
}

async function play(story: Story, program: Running, cluster: Cluster): Promise<unknown> {
  async function pause(read: () => Promise<unknown>) {
    const readsOnReplica = async () => {
      await program.takeReads()
      await read()
      return (await program.takeReads()).onReplicas
    }
    // The reader first gets a token that the replica can satisfy.
    await expect.poll(readsOnReplica).toBeGreaterThan(0)
    await cluster.caughtUp()
    await cluster.pause('replica-1')
    await cluster.query('primary', ADD_PHOTO)
    await expect.poll(readsOnReplica).toBeGreaterThan(0)
  }
  const [row] = await cluster.query('primary', ADD_PHOTO)
  try {
    return await story.play({ cluster, url: program.url, photo: Number(row!.id), pause })
  } finally {
    await cluster.resume('replica-1')
  }
}
