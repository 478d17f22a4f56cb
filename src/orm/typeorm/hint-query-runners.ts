/**
 * Keeps the reads of TypeORM's `master` mode on the primary. Repositories and `SelectQueryBuilder` ask for the mode `slave`,
 * also without `replication`. All else takes the default mode, `master`: migrations, and `save()`, which compares an entity with
 * its row and would skip or repeat a write after a stale read.
 *
 * The default mode has two exceptions. Tidemark routes a transaction as a whole, so that a read-only one may use a replica. And
 * raw queries are routed, unless the application has `replication` and so relies on the primary for them.
 */
import { hintPrimary } from '../attach/hint-primary.js'
import type { DataSource, QueryRunner } from './internals.js'

/** These go to the primary anyway, so their text stays as it is. */
const WRITE = /^\s*(?:insert|update|delete|create|alter|drop)\b/i

/** `onCreate` is called for each query runner. */
export function hintQueryRunners(source: DataSource, onCreate: () => void): void {
  const createQueryRunner = source.createQueryRunner.bind(source)
  let isForRawQuery = false

  // `query()` creates its runner before its first `await`. A proxy keeps the function's `length`, which libraries check.
  source.query = new Proxy(source.query, {
    apply(query, self, args) {
      isForRawQuery = source.driver.options.replication === undefined
      try {
        return Reflect.apply(query, self, args)
      } finally {
        isForRawQuery = false
      }
    },
  })

  source.createQueryRunner = mode => {
    const runner = createQueryRunner(mode)
    onCreate()
    if (mode === 'master') keepOnPrimary(runner, () => true)
    else if (mode === undefined && !isForRawQuery) keepOnPrimary(runner, () => !runner.isTransactionActive)
    return runner
  }
}

function keepOnPrimary(runner: QueryRunner, applies: () => boolean): void {
  const connect = runner.connect.bind(runner)
  const release = runner.release.bind(runner)
  const isWanted = (text: string) => !runner.isReleased && applies() && !WRITE.test(text)
  let removeHint: (() => void) | undefined

  runner.connect = async () => {
    const connection = await connect()
    if (!runner.isReleased) removeHint ??= hintPrimary(connection, isWanted)
    return connection
  }
  runner.release = () => {
    // After the first release, the connection may have another user.
    if (!runner.isReleased) removeHint?.()
    return release()
  }
}
