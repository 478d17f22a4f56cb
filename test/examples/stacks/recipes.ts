/** Runs the programs of docs/production.md on the real libraries, with a paused replica. */
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { type Cluster, startCluster } from '../../../src/testing/index.js'
import type { InstalledExample } from '../install-example.js'
import { Running, type Variant, writeControl } from './programs.js'
import { STORIES, type Story } from './recipe-stories.js'

const SCHEMA = `
  create table photos (id serial primary key, author text not null, caption text not null);
  create table api_keys (hash text primary key, owner text not null);
  create table editors (name text primary key);
  create table orders (id serial primary key, paid boolean not null default false)`
const ADD_PHOTO = "insert into photos (author, caption) values ('grace', 'Gulls') returning id"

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
  })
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
