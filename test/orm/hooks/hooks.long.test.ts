/** Each hook of an ORM does after `attach()` what it does without, or Tidemark names it. A time zone stands for the tenant. */
import { AsyncLocalStorage } from 'node:async_hooks'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { describeEachEngine, expectOnReplica, inSession, type Servers } from '../servers.ts'
import { testHabits } from './habits.ts'
import { type Hook, type HookTable, member, type Use, type Verdict } from './hook-table.ts'
import { testKnexEvents } from './knex-events.ts'
import { knexHooks } from './knex-hooks.ts'
import { testLostWrite } from './lost-write.ts'
import { poolHooks } from './pool-hooks.ts'
import { testRemembering } from './remembering.ts'
import { sequelizeHooks } from './sequelize-hooks.ts'
import { typeormHooks } from './typeorm-hooks.ts'

const DEFAULT_OFFSET = 8
const tenantOffset = new AsyncLocalStorage<number>()

function hookFor(verdict: Verdict, { engine }: Servers): Use {
  if (verdict !== 'sets up' && verdict !== 'sets tenant') return async () => true

  return connection => {
    const offset = (verdict === 'sets tenant' && tenantOffset.getStore()) || DEFAULT_OFFSET
    const text = engine === 'postgres' ? `SET TIME ZONE ${offset}` : `SET time_zone = '+0${offset}:00'`
    return new Promise((resolve, reject) => connection.query(text, (error: unknown) => (error ? reject(error) : resolve(true))))
  }
}

function testHooks<Orm>(servers: Servers, table: HookTable<Orm>): void {
  const { sql } = servers

  async function create(hook: Hook<Orm>, verdict: Verdict) {
    const use = vi.fn(hookFor(verdict, servers))
    const orm = await table.create(hook.config?.(use))
    onTestFinished(async () => void (await table.close(orm)))
    return { orm, use }
  }

  /** What two tenants see. Between them, Tidemark must reset the connection. */
  async function noonsOf(orm: Orm): Promise<string[]> {
    const noons = []
    for (const offset of [3, 5]) {
      const rows = (await tenantOffset.run(offset, () => table.query(orm, sql.noon))) as { noon: string }[]
      noons.push(...rows.map(({ noon }) => noon))
      await table.query(orm, sql.leaveState)
    }
    return noons
  }

  async function withoutTidemark(hook: Hook<Orm>, verdict: Verdict): Promise<string[]> {
    const { orm, use } = await create(hook, verdict)
    await hook.add?.(orm, use)
    const noons = await noonsOf(orm)
    await table.close(orm)

    expect(use).toHaveBeenCalled()
    if (verdict === 'sets up') expect(noons).toEqual(['20', '20'])
    if (verdict === 'sets tenant') expect(noons).toEqual(['15', '17'])
    return noons
  }

  const controls = new Map<string, string[]>()
  const rows = table.hooks.flatMap(hook =>
    (['before', 'after'] as const).flatMap(when => (hook[when] ? [[hook.name, when, hook[when], hook] as const] : [])),
  )

  test.for(rows)('%s, %s attach(): %s', async ([name, when, verdict, hook]) => {
    const expected = controls.get(name + verdict) ?? (await withoutTidemark(hook, verdict))
    controls.set(name + verdict, expected)

    const { orm, use } = await create(hook, verdict)
    const lastWord = name.replace(/.*\W/, '')
    const lines: string[] = []
    const warn = (line: string) => line.includes('attach()') && lines.push(line)

    if (when === 'before') await hook.add?.(orm, use)
    const attaching = table.attach(orm, servers.options({ logger: { warn } }))
    if (verdict === 'refused' && when === 'before') {
      await expect(attaching).rejects.toThrow(lastWord)
      return expect(await noonsOf(orm)).toEqual(expected)
    }

    const db = await attaching
    if (when === 'after') await hook.add?.(orm, use)
    if (verdict === 'refused') {
      for (const _ of [1, 2]) await expect(noonsOf(orm)).rejects.toThrow(lastWord)
      return
    }

    expect(await noonsOf(orm)).toEqual(expected)
    if (verdict === 'logged') return expect(lines).toEqual([expect.stringContaining(lastWord)])

    expect(await inSession(db, () => noonsOf(orm))).toEqual(expected)
    if (verdict !== 'sets tenant') await expectOnReplica(db, () => table.query(orm, sql.noon), { noon: expected[0] })
    expect(use).toHaveBeenCalled()
    expect(lines).toEqual([])
  })

  const refused = rows.filter(([, , verdict, { after }]) => verdict === 'refused' && after === 'sets tenant')
  test.for(refused)("%s is not refused if it is a tracer's", async ([name, , , hook]) => {
    const { orm, use } = await create(hook, 'runs')
    await hook.add?.(orm, use)
    Object.assign(member(orm as object, name), { __wrapped: true })
    await table.attach(orm, servers.options())

    expect(await noonsOf(orm)).toHaveLength(2)
  })

  describe('a hook that remembers', () => testRemembering(servers, table))
  describe('habits', () => testHabits(servers, table))
}

describeEachEngine('hooks', servers => {
  describe('Knex', () => testHooks(servers, knexHooks(servers)))
  describe("Knex's events", () => testKnexEvents(servers, knexHooks(servers)))
  describe('Sequelize', () => testHooks(servers, sequelizeHooks(servers)))
  describe('TypeORM', () => testHooks(servers, typeormHooks(servers)))
  describe('db.pool habits', () => testHabits(servers, poolHooks(servers)))
})

testLostWrite()
