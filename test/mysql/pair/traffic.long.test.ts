/** Two processes write and read back while a pair switches over, and back again. */
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { expect, onTestFinished, test } from 'vitest'
import { SECRET, until } from '../../support/database.ts'
import { describeEachFlavor } from '../../support/mysql-flavors.ts'
import { nodeOf, PATIENCE_MS } from '../open-database.ts'
import type { Answer, Request } from './application.ts'
import { A, B, READ, Servers, USER, WRITE } from './servers.ts'

type Application = (request: Request) => Promise<Answer>

/** A write that was in flight at the switchover may fail. */
const WRITE_ERRORS = ['ER_OPTION_PREVENTS_STATEMENT', 'TIDEMARK_OUTCOME_UNKNOWN']
const WRITES_PER_STEP = 20

async function startApplication(addresses: object): Promise<Application> {
  const patience = { failoverWaitMs: PATIENCE_MS, pollTimeoutMs: PATIENCE_MS, connectTimeoutMs: PATIENCE_MS }
  const config = JSON.stringify({ guarantee: 'read-your-writes', ...addresses, ...patience, secret: SECRET })
  const child = fork(new URL('application.ts', import.meta.url), [config], { execArgv: [] })
  onTestFinished(() => void child.kill('SIGKILL'))
  await once(child, 'message')

  const waiting = new Map<number, (answer: Answer) => void>()
  child.on('message', (answer: Answer) => waiting.get(answer.id)!(answer))
  return request =>
    new Promise(resolve => {
      waiting.set(request.id, resolve)
      child.send(request)
    })
}

/** Users who write in one process, and read that row in the other. */
class Traffic {
  readonly acknowledged: number[] = []
  readonly failures: Answer[] = []
  /** The last row that a request has begun to write. */
  lastId = 0
  #isStopped = false
  readonly #counts = [0, 0, 0, 0]
  readonly #users: Promise<void>[]

  constructor(one: Application, other: Application) {
    this.#users = this.#counts.map((_, user) => (user % 2 === 0 ? this.#run(user, one, other) : this.#run(user, other, one)))
  }

  /** Waits until each user has made more writes, so that both processes have used the present primary. */
  async goOn(): Promise<void> {
    const goals = this.#counts.map(count => count + WRITES_PER_STEP)
    const isDone = () => goals.every((goal, user) => this.#counts[user]! >= goal)
    await until(() => isDone() || this.failures.length > 0, 'more writes are acknowledged')
    expect(this.failures).toEqual([])
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    await Promise.all(this.#users)
  }

  async #run(user: number, writer: Application, reader: Application): Promise<void> {
    let token: string | undefined
    while (!this.#isStopped) {
      const id = ++this.lastId
      const written = await writer({ id, sql: WRITE, token })
      if (written.error !== undefined) {
        if (!WRITE_ERRORS.includes(written.error)) this.failures.push(written)
        continue
      }

      token = written.token
      const read = await reader({ id, sql: READ, token })
      if (read.rows?.length !== 1 || read.possiblyLost) this.failures.push(read)
      this.acknowledged.push(id)
      this.#counts[user]!++
    }
  }
}

describeEachFlavor('a pair under traffic from two processes', flavor => {
  test('switches over and back with no missed write, and no write on the passive server', async () => {
    const servers = await Servers.start(flavor, 1)
    const { cluster } = servers
    onTestFinished(() => cluster.close())
    await servers.pair()
    const [a, b] = [nodeOf(cluster, A, USER), nodeOf(cluster, B, USER)]
    const applications = await Promise.all([startApplication({ primary: a, replicas: [b] }), startApplication({ nodes: [a, b] })])
    const traffic = new Traffic(...applications)

    const writersAfter = async (node: string, id: number) => {
      const rows = await cluster.query<{ port: number }>(node, 'SELECT DISTINCT port FROM t WHERE id > ?', [id])
      return rows.map(({ port }) => servers.nodeAt(port))
    }
    const expectWritesOnlyOn = async (active: string, passive: string) => {
      const since = traffic.lastId
      await traffic.goOn()
      // Otherwise the passive server itself would refuse a write that Tidemark sends there. A writable `A` would take over.
      if (passive === B) await servers.setReadOnly(passive, 'OFF')
      await traffic.goOn()
      await servers.setReadOnly(passive, 'ON')
      await traffic.goOn()
      await servers.untilApplied(active, passive)
      expect(await writersAfter(passive, since)).toEqual([active])
    }

    await expectWritesOnlyOn(A, B)
    await servers.switchOver(A, B)
    await expectWritesOnlyOn(B, A)
    await servers.switchOver(B, A)
    await expectWritesOnlyOn(A, B)
    await traffic.stop()

    expect(traffic.failures).toEqual([])
    await servers.untilApplied(A, B)
    for (const node of [A, B]) {
      const rows = await cluster.query<{ id: number }>(node, 'SELECT id FROM t')
      expect(rows.map(({ id }) => id)).toEqual(expect.arrayContaining(traffic.acknowledged))
    }
  })
})
