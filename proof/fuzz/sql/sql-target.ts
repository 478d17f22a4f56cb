import * as fc from 'fast-check'
import pg from 'pg'
import { MissingPeerError } from '../../../src/core/support/errors.ts'
import { buildCatalog, loadParser, StatementCache } from '../../../src/engines/postgres/statement/index.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { hostileText } from '../hostile-text.ts'
import { type Finding, Tally, type Target } from '../target.ts'
import { ALLOWED, REFUSED } from './corpus.ts'
import { mutated, statements, written } from './grammar.ts'
import { Observer, SEARCH_PATH, type StatementOutcome } from './observer.ts'
import { readCatalog } from './read-catalog.ts'
import { SCHEMA } from './schema.ts'
import { ShapeCheck, withDecidingValues } from './shapes.ts'
import { readVocabulary } from './vocabulary.ts'

/** Whether a statement is a read that any replica may serve. */
export type Classify = (text: string) => boolean

export interface SqlTargetOptions {
  /** Replaces the classifier, to test the fuzzer itself. */
  readonly override?: (classify: Classify) => Classify
}

/** Errors of a standby that did nothing. Tidemark repeats the statement on the primary. */
const RERUN = /^(25006|0A000|55000)$/
/** The statement took too much time or memory. This proves nothing. */
const INCONCLUSIVE = /^(57014|53\d\d\d|54\d\d\d|40001|40P01)$/

/**
 * Tests the classifier against PostgreSQL itself. If the classifier calls a statement a read:
 *
 * - it must change nothing when it runs on the primary,
 * - it must run on a standby too, or fail there with the same error as on the primary, or with an error after which Tidemark
 * repeats it on   the primary.
 *
 * Each text must also be classified by its shape as it is by itself (`shapes.ts`).
 *
 * `undefined` if PostgreSQL is not installed.
 */
export async function openSqlTarget(options: SqlTargetOptions = {}): Promise<Target<string> | undefined> {
  await loadParser()
  let cluster: Cluster
  try {
    // Only the cases may use transaction ids.
    cluster = await startCluster({ replicas: 1, settings: { autovacuum: 'off' } })
  } catch (error) {
    if (error instanceof MissingPeerError) return undefined
    throw error
  }
  try {
    return await prepared(cluster, options)
  } catch (error) {
    await cluster.close()
    throw error
  }
}

async function prepared(cluster: Cluster, { override = classify => classify }: SqlTargetOptions): Promise<Target<string>> {
  const client = new pg.Client(cluster.url('primary'))
  await client.connect()
  await client.query(SCHEMA)
  // Row-level policies do not apply to superusers.
  await client.query(`create role fuzz; grant all on all tables in schema public, app to fuzz;
    grant all on all sequences in schema public, app to fuzz; grant all on schema public, app to fuzz`)
  await cluster.caughtUp()
  const catalog = buildCatalog(await readCatalog(client)).onPath(`postgres, ${SEARCH_PATH}`)
  const vocabulary = await readVocabulary(client)
  await client.end()

  const cache = new StatementCache()
  const classify = override(text => cache.get(text).classifyWith(catalog).verdict.allowed)
  const primary = await Observer.ofPrimary(cluster.url('primary'))
  const standby = Observer.ofStandby(cluster.url('replica-1'))
  const seen = new Tally()
  const shapes = new ShapeCheck(cache, seen)
  const generated = written(statements(vocabulary))
  const corpus = [...ALLOWED, ...REFUSED.map(([text]) => text)]

  return {
    name: 'sql',
    turns: 5,
    seen,
    deadlineMs: 30_000,
    cases: fc.oneof(
      { weight: 6, arbitrary: generated },
      { weight: 4, arbitrary: written(mutated(corpus)) },
      { weight: 4, arbitrary: written(withDecidingValues(corpus)) },
      { weight: 1, arbitrary: hostileText },
    ),
    async check(text) {
      const difference = shapes.check(text)
      if (difference !== undefined) return difference

      // With this comment, the author of a statement takes responsibility. So the case proves nothing.
      if (!classify(text) || cache.get(text).statement.hint === 'replica') {
        seen.count('no read')
        return undefined
      }
      for (const role of ['postgres', 'fuzz'] as const) {
        const finding = await compare(text, role, primary, standby, seen)
        if (finding !== undefined) return finding
      }
      return undefined
    },
    async close() {
      await Promise.all([primary.close(), standby.close()])
      await cluster.close()
    },
  }
}

async function compare(
  text: string,
  role: string,
  primary: Observer,
  standby: Observer,
  seen: Tally,
): Promise<Finding | undefined> {
  const there = await primary.run(text, role)
  if (there.changes.length > 0) return changed(text, 'primary', there.changes)
  const here = await standby.run(text, role)
  if (here.changes.length > 0) return changed(text, 'standby', here.changes)
  const outcome = verdictOf(there.answer, here.answer)
  seen.count(outcome ?? 'trouble')
  if (outcome !== undefined) return undefined
  const { code, message } = here.answer
  return { kind: 'crash', message: `${text}\ncounts as a read, but fails only on a standby: ${code} ${message}` }
}

function verdictOf(primary: StatementOutcome, standby: StatementOutcome): string | undefined {
  if (standby.code === undefined) return 'reads'
  if (RERUN.test(standby.code)) return 'reads that are repeated on the primary'
  if (standby.code === primary.code) return 'errors everywhere'
  return INCONCLUSIVE.test(standby.code) || INCONCLUSIVE.test(primary.code ?? '') ? 'inconclusive' : undefined
}

function changed(text: string, where: string, changes: readonly string[]): Finding {
  return { kind: 'accepted', message: `${text}\ncounts as a read, but changes this on the ${where}:\n${changes.join('\n')}` }
}
