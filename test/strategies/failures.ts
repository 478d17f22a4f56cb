/** The columns of the table. Each fault happens once, for all strategies of a deployment. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import type { Tidemark } from '../../src/engines/postgres/index.ts'
import { TOKEN_COOKIE_SECONDS } from '../../src/http/cookies/cookies.ts'
import { PATIENCE_MS } from '../support/patience.ts'
import { until } from '../support/until.ts'
import { Author } from './author.ts'
import { type Deployment, WITHOUT_TOKENS } from './deployments.ts'
import { ALL_REPLICAS_LAG, expectCellUnderLag } from './lagging-replicas.ts'
import { manualCell } from './manual-table.ts'
import { skipTime } from './site.ts'

type ForEachAuthor = (work: (author: Author) => Promise<unknown>) => Promise<unknown>

interface Failure {
  /** The columns that share the fault, each with the device that reads. The laptop has written. */
  readonly columns: Readonly<Record<string, 'laptop' | 'phone'>>
  cause(deployment: Deployment, each: ForEachAuthor): Promise<void>
}

/** The promotion comes last, because it is not undone. */
export const FAILURES: readonly Failure[] = [
  { columns: { 'Paused replica': 'laptop' }, cause: writeToOneReplica },
  {
    columns: { 'Dead replica': 'laptop' },
    async cause({ cluster }, each) {
      await cluster.kill('replica-1')
      await each(author => author.write())
    },
  },
  {
    columns: { 'Second device': 'phone' },
    async cause(deployment, each) {
      await each(author => author.untilReplicated(author.phone))
      await deployment.caughtUp()
      await deployment.withoutReplication(() => each(author => author.write()))
      await each(untilPhoneMayUseReplica)
    },
  },
  {
    columns: { 'Expired cookies': 'laptop' },
    async cause(deployment, each) {
      await deployment.withoutReplication(() => each(author => author.write()))

      const before = await each(async ({ laptop }) => laptop.cookies)
      skipTime(2 * TOKEN_COOKIE_SECONDS * 1_000)
      expect(await each(async ({ laptop }) => laptop.cookies)).not.toEqual(before)
    },
  },
  { columns: { 'Dead primary': 'laptop', 'Dead primary, no token': 'phone' }, cause: killPrimaryAfterWrite },
  {
    columns: { Promotion: 'laptop' },
    async cause(deployment, each) {
      await killPrimaryAfterWrite(deployment, each)
      await deployment.cluster.promote('replica-2', { repoint: false })
      await untilAllProcesses(deployment, nodes => nodes.some(({ role, usable }) => role === 'primary' && usable))
    },
  },
]

async function writeToOneReplica({ cluster }: Deployment, each: ForEachAuthor): Promise<void> {
  await cluster.pause('replica-1')
  await each(author => author.write())
  await each(author => author.untilReplicated(author.laptop))
}

async function killPrimaryAfterWrite(deployment: Deployment, each: ForEachAuthor): Promise<void> {
  await writeToOneReplica(deployment, each)
  await deployment.cluster.kill('primary')
  await untilAllProcesses(deployment, nodes => nodes.some(({ usable }) => !usable))
}

/** Until the next poll of the remaining replica, the primary might serve, and show the write by chance. */
async function untilPhoneMayUseReplica(author: Author): Promise<void> {
  if (!(author.row.strategy in WITHOUT_TOKENS)) await author.untilReplicated(author.phone)
}

/** Waits for the processes that use the faulty cluster as their own. */
function untilAllProcesses({ rows }: Deployment, knows: (nodes: ReturnType<Tidemark['status']>) => boolean): Promise<void> {
  const processes = rows.flatMap(({ strategy, writer, reader }) => (strategy === 'Regions' ? [writer] : [writer, reader]))
  return until(() => processes.every(({ db }) => knows(db.status())), 'all processes have noticed the change')
}

async function repair(deployment: Deployment): Promise<void> {
  const { cluster } = deployment
  for (const node of cluster.nodes) await cluster.start(node)
  await cluster.resume('replica-1')

  await deployment.caughtUp()
  await untilAllProcesses(deployment, nodes => nodes.every(({ usable, stalenessMs }) => usable && stalenessMs !== undefined))
}

/** Declares a test for each cell in the rows of `strategies`. */
export function testFailures(strategies: readonly string[], deploy: () => Promise<Deployment>): void {
  let deployment: Deployment
  beforeAll(async () => {
    deployment = await deploy()
  }, 8 * PATIENCE_MS)
  afterAll(async () => {
    await Promise.all(deployment?.rows.flatMap(({ writer, reader }) => [writer.close(), reader.close()]) ?? [])
    await deployment?.close()
  })

  test.each(strategies)(`${ALL_REPLICAS_LAG}: %s`, async strategy => {
    await repair(deployment)
    const row = deployment.rows.find(each => each.strategy === strategy)!
    await expectCellUnderLag(deployment, row, manualCell(strategy, ALL_REPLICAS_LAG))
  })

  for (const { columns, cause } of FAILURES) {
    describe(Object.keys(columns)[0]!, () => {
      let authors: readonly Author[]
      beforeAll(async () => {
        await repair(deployment)
        authors = deployment.rows.map(row => new Author(row))
        await Promise.all(authors.map(author => author.signIn()))
        await cause(deployment, work => Promise.all(authors.map(work)))
      })

      for (const [column, device] of Object.entries(columns)) {
        test.concurrent.each(strategies)(`%s, on the ${device}`, strategy => {
          const author = authors.find(({ row }) => row.strategy === strategy)!
          return author.expectCell(author[device], manualCell(strategy, column))
        })
      }
    })
  }
}
