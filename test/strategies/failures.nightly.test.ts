/** The table of `failures.long.test.ts` on MySQL and MariaDB, which have no regions. */
import { startMysqlCluster } from '../../src/testing/index.ts'
import { describeEachFlavor } from '../support/mysql-flavors.ts'
import { IN_ONE_CLUSTER, oneCluster } from './deployments.ts'
import { testFailures } from './failures.ts'

describeEachFlavor('one cluster', flavor => {
  testFailures(IN_ONE_CLUSTER, () => oneCluster(options => startMysqlCluster({ ...options, flavor })))
})
