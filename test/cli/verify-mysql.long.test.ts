/** `tidemark verify`, compiled, on MySQL and MariaDB. */
import { afterAll, beforeAll, expect, test } from 'vitest'
import { startMysqlCluster } from '../../src/testing/index.ts'
import type { VerifyReport } from '../../src/verify/verify.ts'
import { describeEachFlavor } from '../support/mysql-flavors.ts'
import { CompiledCli } from './compiled-cli.ts'

const LONG = { timeout: 300_000 }

let cli: CompiledCli
beforeAll(async () => {
  cli = await CompiledCli.compile()
})
afterAll(() => cli?.remove())

async function verify(...args: string[]): Promise<VerifyReport> {
  const { code, stdout, stderr } = await cli.run(['verify', ...args, '--json'])
  expect([code, stderr], stdout).toEqual([0, ''])
  const report = JSON.parse(stdout) as VerifyReport
  expect(report).toMatchObject({ conclusive: true, violations: 0, lag: 'injected' })
  // This path has no primary to fall back to.
  expect(report.paths[0]).toMatchObject({ path: expect.stringMatching(/^replica /), fallbacks: 0 })
  return report
}

describeEachFlavor('verify', flavor => {
  test('holds on a cluster of its own with parallel apply, also after a failover', LONG, async () => {
    const { paths, skipped } = await verify('--embedded', '--engine', flavor, '--apply', 'parallel', '--duration', '5')
    expect(skipped).toEqual([])
    expect(paths.map(({ path }) => path)).toEqual(expect.arrayContaining(['pool facade', 'balanced address', 'after promotion']))
  })

  test('with --inject names the missing rights; with them it leaves the cluster as it was', LONG, async () => {
    await using cluster = await startMysqlCluster({ flavor, replicas: 1 })
    const grant = async (rights: string) => {
      await cluster.query('primary', `GRANT ${rights} TO app`)
      await cluster.caughtUp()
    }
    await cluster.query('primary', `CREATE USER app IDENTIFIED BY 'sesame'`)
    await grant('SELECT ON app.*')
    const urlOf = (node: string) => `${cluster.url(node).replace(/\/\/[^@]*@/, '//app:sesame@')}?allowPublicKeyRetrieval=true`
    const args = ['--primary', urlOf('primary'), '--replica', urlOf('replica-1'), '--inject', '--duration', '2']
    const refusal = async () => {
      const { code, stderr } = await cli.run(['verify', ...args])
      expect([code, stderr.includes('sesame')]).toEqual([1, false])
      return stderr
    }
    expect(await refusal()).toMatch(
      /lacks permission to pause replication on .*GRANT REPLICATION CLIENT, REPLICATION_SLAVE_ADMIN/,
    )
    await grant(
      `${flavor === 'mysql' ? 'REPLICATION CLIENT, REPLICATION_SLAVE_ADMIN' : 'REPLICA MONITOR, REPLICATION SLAVE ADMIN'} ON *.*`,
    )
    await grant(/GRANT (.*) ON database\.\*/.exec(await refusal())![1]!.concat(' ON app.*'))

    expect(await verify(...args)).toHaveProperty('changed', [expect.stringContaining('stopped and started')])
    // This would wait in vain if the replica's thread were still stopped.
    await cluster.caughtUp()
    expect(await cluster.query('replica-1', 'SHOW TABLES')).toEqual([])
  })
})

test.each([
  [['--embedded', '--engine', 'oracle'], "there is no 'oracle'; expected one of postgres, mysql, mariadb"],
  [['--embedded', '--apply', 'parallel'], '--apply needs --engine mysql'],
  [['--embedded', '--regions', '--engine', 'mysql'], '--regions needs PostgreSQL'],
  [['--engine', 'mysql', '--primary', 'mysql://127.0.0.1:1/a'], '--engine needs --embedded'],
  [['--primary', 'mysql://127.0.0.1:1/a', '--replica', 'postgres://127.0.0.1:2/a'], 'begins with postgres://'],
])('%j is refused', async (args, reason) => {
  const { code, stdout, stderr } = await cli.run(['verify', ...args])
  expect([code, stdout]).toEqual([2, ''])
  expect(stderr).toContain(reason)
})
